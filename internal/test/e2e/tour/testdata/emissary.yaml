# What stands in for Emissary, and an application behind it.
apiVersion: v1
kind: Namespace
metadata: {name: emissary}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: emissary-ingress, namespace: emissary}
spec:
  replicas: 3
  strategy: {rollingUpdate: {maxSurge: 3, maxUnavailable: 0}}
  selector: {matchLabels: {app: emissary}}
  template:
    metadata: {labels: {app: emissary}}
    spec:
      containers:
      - name: emissary
        image: chancery-testbed/echo
        env: [{name: VERSION, value: emissary}]
        readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1}
        lifecycle: {preStop: {sleep: {seconds: 20}}}
---
apiVersion: v1
kind: Service
metadata: {name: emissary-ingress, namespace: emissary}
spec: {type: LoadBalancer, selector: {app: emissary}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: getambassador.io/v3alpha1
kind: Listener
metadata: {name: http, namespace: emissary}
spec: {port: 8080, protocol: HTTP, securityModel: XFP, hostBinding: {namespace: {from: ALL}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: shop, namespace: default}
spec:
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop}}
    spec: {containers: [{name: shop, image: chancery-testbed/echo, env: [{name: VERSION, value: through-chancery}]}]}
---
apiVersion: v1
kind: Service
metadata: {name: shop, namespace: default}
spec: {selector: {app: shop}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: getambassador.io/v2
kind: Host
metadata: {name: shop, namespace: default}
spec: {hostname: shop.example.com, requestPolicy: {insecure: {action: Route}}}
---
apiVersion: getambassador.io/v2
kind: Mapping
metadata: {name: shop, namespace: default}
spec: {host: shop.example.com, prefix: /, service: shop}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: blog, namespace: default, annotations: {kubernetes.io/ingress.class: ambassador}}
spec:
  rules:
  - host: shop.example.com
    http: {paths: [{path: /blog, pathType: Prefix, backend: {service: {name: shop, port: {number: 80}}}}]}

apiVersion: getambassador.io/v3alpha1
kind: Listener
metadata: {name: http, namespace: default}
spec: {port: 8080, protocol: HTTP, securityModel: XFP, hostBinding: {namespace: {from: ALL}}}
---
apiVersion: getambassador.io/v3alpha1
kind: Listener
metadata: {name: https, namespace: default}
spec: {port: 8443, protocol: HTTPS, securityModel: XFP, hostBinding: {namespace: {from: ALL}}}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: default}
spec: {ports: [{port: 80}]}
---
apiVersion: v1
kind: Service
metadata: {name: docs, namespace: default}
spec: {ports: [{port: 80}]}
---
apiVersion: v1
kind: Service
metadata: {name: admin, namespace: default}
spec: {ports: [{port: 80}]}
---
apiVersion: v1
kind: Service
metadata: {name: other, namespace: default}
spec: {ports: [{port: 80}]}
---
apiVersion: v1
kind: Service
metadata: {name: secure, namespace: default}
spec: {ports: [{port: 80}]}
---
apiVersion: v1
kind: Service
metadata: {name: any, namespace: default}
spec: {ports: [{port: 80}]}
---
apiVersion: v1
kind: Secret
metadata: {name: a-cert, namespace: default}
type: kubernetes.io/tls
data:
  tls.crt: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0tLS0tCk1JSUM5RENDQWR5Z0F3SUJBZ0lVSTBzb0piZkNobWtXN2xZUlBoaWNXTEE3ZjJZd0RRWUpLb1pJaHZjTkFRRUwKQlFBd0hERWFNQmdHQTFVRUF3d1JZV3h3YUdFdVpYaGhiWEJzWlM1amIyMHdIaGNOTWpRd01UQXhNREF3TURBdwpXaGNOTkRnd09ESXlNREF3TURBd1dqQWNNUm93R0FZRFZRUUREQkZoYkhCb1lTNWxlR0Z0Y0d4bExtTnZiVENDCkFTSXdEUVlKS29aSWh2Y05BUUVCQlFBRGdnRVBBRENDQVFvQ2dnRUJBTVA1a0pPZDg3azF1ekVoL1gvRHQrYW0KcHBtSUlmNDFKNERRTzBZZlVQZUg0MDFzek5oSlZOSEdvSkdJVDE1aDlpNFcvam5yemtHQ25hRnJjM1MxOUFMUgpSTVlJZUZLWmJLOHNXMFNwemNYYVU4ZzdLWUtPZXBubkxuNEpWUnpjY0VpSHprbWtxVnhkVzhuMXNyckloSUhlCmo3RXhBMHR0QU4vZ05hMEVvam8vekkyV3lXWVNEemVxVVVHYld1WEdYK1FJdmk2VzdGVnpIeTJ1bFJIYmt2SEQKZytCeVFsWWhUT1BhMnFnZWZUZFd3ektFMVVRaVhaQmp4TmhPT01OUXpzNE9iNEV2VWhaTWVSenhmbHlERmRDVgpyTi9OMGl3aThITDdyYnc1c1FIM01qN001VllYMDllVEw5djgvZkFTVXR3Ykx4OW00cVB3cXg2bEg5TlN2bFVDCkF3RUFBYU11TUN3d0hBWURWUjBSQkJVd0U0SVJZV3h3YUdFdVpYaGhiWEJzWlM1amIyMHdEQVlEVlIwVEFRSC8KQkFJd0FEQU5CZ2txaGtpRzl3MEJBUXNGQUFPQ0FRRUFpNis1M2tGbGNMek5Yb2Z5MTVCc2N3eTdhZTdWUkVMUwpaREdnYVJyeG1JdUZsYVF3Mld1VThEOHdwbkw5NVVtU0VnM0Vjc09kUHQrbDdVVERHSWVJcG1URWt2V3JTUnBVCjZpTlF1NDRvNmh6eW5LMHlDQzRUb2YvRUdReHVsdXJ3NU1iK3RZVnh1YmJCTzE0c0o2UkFuWG0yM09xdkt5ZlIKbzcweWtDUkcvcmRQNVRCYW5mOHdseW9EZk4zOVppS0NOU2FXN1lLdnZUM1M5VWE0OCs1ZnZ1cUljOHhwMVhDZgptTU5DTWNDV2wzME9PSDJuTkg5RHN5cnBCOFAwZGUzV0JMZVVvS2NnWk9zMVBwcnplamFSN01xTEtvOXR5alo5Ckdmdkh4NEJXM0dGa1Q1UmZYRDU4eFBuNUZMOTVZVWIya1ZWMXh2YkpUY1JHZ1ErYXRpaVJoQT09Ci0tLS0tRU5EIENFUlRJRklDQVRFLS0tLS0K
  tls.key: LS0tLS1CRUdJTiBSU0EgUFJJVkFURSBLRVktLS0tLQpNSUlFb3dJQkFBS0NBUUVBdy9tUWs1M3p1VFc3TVNIOWY4TzM1cWFtbVlnaC9qVW5nTkE3Umg5UTk0ZmpUV3pNCjJFbFUwY2Fna1loUFhtSDJMaGIrT2V2T1FZS2RvV3R6ZExYMEF0RkV4Z2g0VXBsc3J5eGJSS25OeGRwVHlEc3AKZ281Nm1lY3VmZ2xWSE54d1NJZk9TYVNwWEYxYnlmV3l1c2lFZ2Q2UHNURURTMjBBMytBMXJRU2lPai9NalpiSgpaaElQTjZwUlFadGE1Y1pmNUFpK0xwYnNWWE1mTGE2VkVkdVM4Y09ENEhKQ1ZpRk00OXJhcUI1OU4xYkRNb1RWClJDSmRrR1BFMkU0NHcxRE96ZzV2Z1M5U0ZreDVIUEYrWElNVjBKV3MzODNTTENMd2N2dXR2RG14QWZjeVBzemwKVmhmVDE1TXYyL3o5OEJKUzNCc3ZIMmJpby9DckhxVWYwMUsrVlFJREFRQUJBb0lCQUFvb2RITUNXL0M4dFVBOQp0OHNZbFA2eW9xNFFuVnAwM09CVGFzOGVybTYyTDNVQzc3ZENUZEExMEhyYXF1cUVmMk15TStsQ3JNVStoUGNwCi82a01DV0xnQUFXWHlNelhRUWZ2YjZlbWVaRUkyUkRtNkNicFJiZVdnUlZ0WEdrTGtCSmlYN0gzaEFQU253QmYKNk95L21nYTFSNU55cSs0TDcyQ3JXWHpuWVpWTlErRFpMajNxRGVzcnMvYzZHS3RSNmcxUnliWk5QU01PbnQ0Swp5Q0ZrVDBYUnNHVm16Y0E5UEozRndIQitsaTd6NWs2bWJNanJWVHJWWnkwOVovSVFVTmFkQjhkUkhpNmJHVWFZClpJL0dnbytSOUw4VzRuSHVPQWFJS0hkRFl5WVZNSGdoc3VaZ3ROektwUWdHUGxhaHNBREF1WGhiaWhXbFJTZjQKaysxcTVOMENnWUVBL2V5OEUzQ3p2eVcxVnFUZ09wTWtYdEhEMjdwVUg4bDc2RlQ5MWEwN25CT1VCelBadmVmTAp6VzkrVXFMVzFBaTV5K3dyWThEWEttK01qcVRxTW5menpPTjNHY2hpUUJtdW1sU0R4YTdNUVRySkI2QlF5R1EzClpkeTdNNU12aGJreExxcEpRSnd0QllGNm9HbHJXMGJzV1FZbnRaMVNIN1lXaTVweEs3UlljWjhDZ1lFQXhaT1cKSURXMFBJam5qZktQNElsTStDbEVJT3ZjcHY2dXpHTW5nTUZjVU5hNlNQaFJjTldBNnAzYmYzeC9ta3VlNTl3YwpjYU04M3JZN3Fxam95OGQyYVZFRUlFUFpaRTBuOEpkUmhsTXpZRXcxWDNYdE5icm9kSE1ldHo3N0VOOWsxU0pCClA1WW1qSUpMWGVLY0FnQldyN2tieHBpSnNCTTBSUFBWQWNMNTA0c0NnWUVBOXhBZU52UVRrRXFLVkZGNzhzSTAKUXlYcVlhSzhNMm1CYkI4MkUyL0liaVlHZzdPSml1TThReGpXV21VaWpaQW41eWhWVjJ2TWJ2ZTJWUnhVMnVJbgpqeFZMVHdUUHcvcTVEbVJwQ2pEM2dBaElqV2tJOE5IQnJSVEYrSHFmWkljNk9XTnFmcmoyZlVMc0k2UXUxdEw5CkorbDdQWlJpMFlRRUQ3VW5wQlNIY1pVQ2dZQmthV1JqekVka2VJT04vWmVubXIvMll5cVB2Szh3WThFOGVLd0wKNExsbEVDd3VoNTBFUmsyMWJ6S3RzUDA4MG0vWkVHR1lVMGpOT3pwSnVueE5qSHFlZmFFbU1MVmNKMlpEL1BOZQozQXdCUmRuZVFSV2tOL0NKdGpRSEYwZ0x4Q3ovc09BT1MrWWRoTjUrd1h0ZC9RUVJYSGRFVUNPeHk2REY1bEg4CkNqWmpqd0tCZ0M3RzVOZllIdlNrSlZ6UURjQzNKaHJsTGdLVXcxY0pJWG9HcTFtOGcwei9Ea3pYbmJCT1Y2czUKUEttOHFsT0pBbWN6Ykl4QUJPVGwyTEJaa0ZnbFVzcXkyRG9qTFNYcDVXS1BiSjhXNU5iY0NWYnVkY2ZRRVpYUgp6c3Vub3NDV1pQNE9PbUN4Wk1TaFU0d2pINVlLWW9XcE5vTlBoL29iQWM3Tkc5N1dtVEtXCi0tLS0tRU5EIFJTQSBQUklWQVRFIEtFWS0tLS0tCg==
---
apiVersion: getambassador.io/v3alpha1
kind: Host
metadata: {name: upper, namespace: default}
spec: {hostname: "Web.Example.com", requestPolicy: {insecure: {action: Route}}}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: web, namespace: default}
spec: {hostname: wEB.example.com, prefix: /, service: web}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: admin, namespace: default}
spec: {hostname: "web.example.com:9000", prefix: /, service: admin}
---
apiVersion: getambassador.io/v3alpha1
kind: Host
metadata: {name: idn, namespace: default}
spec: {hostname: "bücher.example.com", requestPolicy: {insecure: {action: Route}}}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: idn, namespace: default}
spec: {hostname: BÜCHER.example.com, prefix: /, service: docs}
---
apiVersion: getambassador.io/v3alpha1
kind: Host
metadata: {name: wild, namespace: default}
spec: {hostname: "*.apps.example.com", requestPolicy: {insecure: {action: Route}}}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: shop, namespace: default}
spec: {hostname: Shop.apps.example.com, prefix: /, service: web}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: suffix, namespace: default}
spec: {hostname: "*.Apps.example.com", prefix: /all/, service: other}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: regex, namespace: default}
spec: {host: "^r[0-9]+[.]apps[.]example[.]com$", host_regex: true, prefix: /, service: docs}
---
apiVersion: getambassador.io/v3alpha1
kind: Host
metadata: {name: tls, namespace: default}
spec: {hostname: "Secure.example.com", tlsSecret: {name: a-cert}}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: secure, namespace: default}
spec: {hostname: secure.example.com, prefix: /, service: secure}
---
apiVersion: getambassador.io/v3alpha1
kind: Host
metadata: {name: redirect, namespace: default}
spec: {hostname: "old.example.com", requestPolicy: {insecure: {action: Redirect}}}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: old, namespace: default}
spec: {hostname: old.example.com, prefix: /, service: web}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: wild, namespace: default, annotations: {kubernetes.io/ingress.class: ambassador}}
spec:
  defaultBackend: {service: {name: any, port: {number: 80}}}
  rules:
  - host: "*.apps.example.com"
    http: {paths: [{path: /ing, pathType: Prefix, backend: {service: {name: other, port: {number: 80}}}}]}
  - host: web.example.com
    http: {paths: [{path: /ing, pathType: Prefix, backend: {service: {name: other, port: {number: 80}}}}]}

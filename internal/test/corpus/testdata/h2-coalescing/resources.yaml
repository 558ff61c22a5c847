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
metadata: {name: one, namespace: default}
spec: {clusterIP: 127.10.0.1, ports: [{name: http, port: 80}]}
---
apiVersion: v1
kind: Service
metadata: {name: two, namespace: default}
spec: {clusterIP: 127.10.0.2, ports: [{name: http, port: 80}]}
---
apiVersion: getambassador.io/v3alpha1
kind: Host
metadata: {name: one, namespace: default}
spec: {hostname: one.example.com, tlsSecret: {name: both}, tls: {alpn_protocols: "h2,http/1.1"}}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: one, namespace: default}
spec: {hostname: one.example.com, prefix: /, service: one}
---
apiVersion: getambassador.io/v3alpha1
kind: Host
metadata: {name: two, namespace: default}
spec: {hostname: two.example.com, tlsSecret: {name: both}, tls: {alpn_protocols: "h2,http/1.1"}}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: two, namespace: default}
spec: {hostname: two.example.com, prefix: /, service: two}
---
apiVersion: getambassador.io/v3alpha1
kind: Host
metadata: {name: apex, namespace: default}
spec: {hostname: "example.com", tlsSecret: {name: both}, tls: {alpn_protocols: "h2,http/1.1"}}
---
apiVersion: getambassador.io/v3alpha1
kind: Host
metadata: {name: wild, namespace: default}
spec: {hostname: "*.example.com", tlsSecret: {name: both}, tls: {alpn_protocols: "h2,http/1.1"}}
---
apiVersion: getambassador.io/v3alpha1
kind: Host
metadata: {name: three, namespace: default}
spec: {hostname: "three.example.com", tlsSecret: {name: both}, tls: {alpn_protocols: "h2,http/1.1"}, mappingSelector: {matchLabels: {host: three}}}
---
apiVersion: getambassador.io/v3alpha1
kind: Host
metadata: {name: old, namespace: default}
spec: {hostname: old.example.com, tlsSecret: {name: both}}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: apex, namespace: default}
spec: {hostname: example.com, prefix: /, service: one}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: wild, namespace: default}
spec: {hostname: "*.example.com", prefix: /, service: one, precedence: -1}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: three, namespace: default, labels: {host: three}}
spec: {prefix: /, service: two}
---
apiVersion: v1
kind: Secret
metadata: {name: both, namespace: default}
type: kubernetes.io/tls
data:
  tls.crt: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0tLS0tCk1JSURNVENDQWhtZ0F3SUJBZ0lVSHNzWE15M3ZWcmZxSlNuYStySFlVb0Iwa21Bd0RRWUpLb1pJaHZjTkFRRUwKQlFBd0d6RVpNQmNHQTFVRUF3d1FkMmxzWkM1bGVHRnRjR3hsTG1OdmJUQWVGdzB5TmpFeE1qVXhNelEyTXpaYQpGdzB6TmpFeE1qSXhNelEyTXpaYU1Cc3hHVEFYQmdOVkJBTU1FSGRwYkdRdVpYaGhiWEJzWlM1amIyMHdnZ0VpCk1BMEdDU3FHU0liM0RRRUJBUVVBQTRJQkR3QXdnZ0VLQW9JQkFRQ1FHVUMyNGdHbFhPNnZlWDRESVlnaUt5ZysKMkNLT0ZFYk9uR0FaWmlOTXZTcXM5Vkszd0gzN3A4TDFLYzJVc0tHY2d0c2pmK3lpelhSeGRja2hwYWgwU2lsKwo3TmV5c1pFMzlsa2xGQ2IzeEtvenptQ3B0eE5GYW9lMkN1a3pjRm1GN25jeTh3R0Z2M0EwbmFaVUxGbSsxTXI1CmtXc3docjBxUi9aOHJPd082OEg0SksrRldQMkxIUW5NSmhPN0ZOMXlnc3paTHhSSnBWYXkrcGZnak9MUXgxVVAKY3NEV2RyUzJJUXNIZmkzMHVpeTdKcVRYYXpMVEhVeTFYdWMzQzRMUTB2VE9vcGNmUEpmcXBYdVViQWY5UVJpRwo2MlBXaWMvSzRMVUhyRGNydlhjZVlnMVovNGZEdHZjK0hTeUNmbkY1YjlNSm51OEpjMk55ek9Rak1IeFpBZ01CCkFBR2piVEJyTUIwR0ExVWREZ1FXQkJRS09QT3hhdGVtb01rQTlZdk10QTBiYnMzMUpEQWZCZ05WSFNNRUdEQVcKZ0JRS09QT3hhdGVtb01rQTlZdk10QTBiYnMzMUpEQVBCZ05WSFJNQkFmOEVCVEFEQVFIL01CZ0dBMVVkRVFRUgpNQStDRFNvdVpYaGhiWEJzWlM1amIyMHdEUVlKS29aSWh2Y05BUUVMQlFBRGdnRUJBRVlPdTRsL3MvSUNvNEVLClRZTVhnOUl5b00weWJrQzIwZ3VuWTRkWXdQZVhMR21mNXB1czR2Yk1PWEJEZGE3eXVTT1Rvazk5dFZIY3RMcUsKN2VDWm5CRGlTN0RBNW5xTnhQQitpejFmOGJSdWt6TW51N3AydXgvYVA1L2lWYWVHbzFYSWVVT1ZRV0VMdnFIUQp3V0hidWFwallDMGtDdUoyU3JzRTNuNExKaUhscVRtVzgyZlNmeHc1bFhCMjZGbG9ZVlVENHo5TGN6MitQclhvClJUeDN4WWJ4OWRxMTJENkJSMWFscit6cTQxNTVJMGFTNjlESThsWEVPY3JqSXlRT2IwVm1yeFQxczJraEZqQ3kKeWIrampWRlptcTQxeVFLY0FuQUs3aW5jRlFlSVlrWVpnQ1c3ZzVlSE9Hc2xsdkxMTlo4d01wR2VhS1dGV0IxMgpKMXJQWDVNPQotLS0tLUVORCBDRVJUSUZJQ0FURS0tLS0tCg==
  tls.key: LS0tLS1CRUdJTiBQUklWQVRFIEtFWS0tLS0tCk1JSUV2Z0lCQURBTkJna3Foa2lHOXcwQkFRRUZBQVNDQktnd2dnU2tBZ0VBQW9JQkFRQ1FHVUMyNGdHbFhPNnYKZVg0RElZZ2lLeWcrMkNLT0ZFYk9uR0FaWmlOTXZTcXM5Vkszd0gzN3A4TDFLYzJVc0tHY2d0c2pmK3lpelhSeApkY2tocGFoMFNpbCs3TmV5c1pFMzlsa2xGQ2IzeEtvenptQ3B0eE5GYW9lMkN1a3pjRm1GN25jeTh3R0Z2M0EwCm5hWlVMRm0rMU1yNWtXc3docjBxUi9aOHJPd082OEg0SksrRldQMkxIUW5NSmhPN0ZOMXlnc3paTHhSSnBWYXkKK3BmZ2pPTFF4MVVQY3NEV2RyUzJJUXNIZmkzMHVpeTdKcVRYYXpMVEhVeTFYdWMzQzRMUTB2VE9vcGNmUEpmcQpwWHVVYkFmOVFSaUc2MlBXaWMvSzRMVUhyRGNydlhjZVlnMVovNGZEdHZjK0hTeUNmbkY1YjlNSm51OEpjMk55CnpPUWpNSHhaQWdNQkFBRUNnZ0VBQ3NkY3pDRk5RcmVZSWhlYUtiVkxKOVVuR2taVUZXRW1aOE9TTzZ3a2RWUE0KR3FweUlNMGREMk05NWRWVjY2cW51QnVndFQvWExWbGxmYXcwR3BoMzZKVDRsQ1kydjBiaGlEaGM5RFZVOGVFcgo0eHFycDk1S0tuM2N2MjBEQXlaRENBM3RyQ201d2kydkFMeVBLY28wZjE0Ty9jcVhKRWJiNVFzRGdORjFpZXNUCmRsSzFlcjREYUZBbU5aWStyaVBZbU94MDZnQmRPSFlRSFlHbkpkbkdqNnkyNVdiOUN4Z3BRTWJ2K1VhNHVkTUsKcGN5cnhkdXp4N0tqT0xJRjZscE9XMmNKNkNrMGxXZzc0aHhGQmpucXhPUFhCQU5Ec3BDeUVUWEw3TG01VkpjdgpnYmQzbnBUbFZrRVNPVGRSalo0eUovT3pCdWJhbk04M3FoVTVxaGdhMVFLQmdRREViZTh5VjhUN0hnb011UDlGCjFTTHhadUlCQ2pFcGJlcGFMT216RDVPdEl0SXJLaHZ4a0N1OVhFaTlUaGFNalBXcUJIM0g2SFRwakMyVWZrOHEKdGtkUCtsd3R1VVlHZkJtZDRKbVh6aWRqbVlOQWVMVnlrcURtZFdNWUs1TGFiOU02NlV4dGszWnJpdmdvNTR3YgpVMHJ0anNFZGV0d2JkVXpDcHBLQ3VYY2hyUUtCZ1FDN3pJdnpkZ0pLMERadXJxRHl1RkRMaVhCRDUrTC92aVZBCmd2OC9oaHNSQmVWM3N1MERUdk5wcW5BZmNnSTBUT1lueDNIdmxuenhseUE4cnFKMVViNHgvY2RaK0hBNStJT3AKWVEwemgzTU53V0dNWlNUWG1ETXdWVTFOSkxSWjI4Z3VtK0g1SDNybHVLYjM1Qmloc2k4MHNKdDNodWh6Ym5UTgozL1hUNEt0UzNRS0JnUUMzNmJwb3AxYnVTN3piRnFja0NoL3lhQUs1T0lLNUtJbWdycWFOR2N1SjhxMVc3dEZGCkJsaDlycGNJYjhHYkRTdkNhUHdmblIxQndoYTNEdUF1dklYZWN5bTFRZUEzbUNBZityZTBNN2diZ0JNczNSZisKVXgxRlNhbGphd0RQZHA0T2JYczZxVFBhRXo2d2hjTmZua2ZzVHBtdmNXWCthNEJZUzcrbmwrRGI3UUtCZ1FDbApOemFJWVhGeXorcVRSUjVqYXJQcDNHZmYxY2xtcEtteEw0M1BIUFFDN2VVS2dXYnlXaXJhOHc3aEd6UEZQMEhjCkRTSzNYUFZldFUydkZSUG5rcHA0OElMSkxEL1BRRXJVWUlWMHA5MFlaT0NrMnZhbWxVZXpaZGd6M2U2c2Z5YUYKbXE0YXRROHh1bGxxREVsL04zdEFKMzhla0prL3RCVWVhY0dqUFN4OElRS0JnRDloVGpyK1FIaSt6dXZwSkF5NwpSek9XOHdVZ1hiT0Q4dWZRV1VRSE1tZlRkbW1rRkZtOGc5L2w3K3NXT055N3ZYbkJyekxyMFpNV3ljN29NcCtDCnBWcG5MMk44VlBpZjlvRzE1WEx4d2lnWCtFTWJSSFRFeDhOa05iVGVGdjY5b3BTMGdxOW1LdmNMZnI5TGxHNmoKa1F3Nk83dmU3K3lrTVpiaXh5bE5rUkRRCi0tLS0tRU5EIFBSSVZBVEUgS0VZLS0tLS0K

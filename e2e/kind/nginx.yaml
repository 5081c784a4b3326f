# nginx expects the PROXY protocol, and answers with the client. It shares the addresses of web.yaml.
apiVersion: apps/v1
kind: Deployment
metadata: {name: nginx}
spec:
  selector: {matchLabels: {app: nginx}}
  template:
    metadata: {labels: {app: nginx}}
    spec:
      containers:
        - name: nginx
          image: nginx:1.22
          command:
            - sh
            - -c
            - |
              echo 'daemon off; master_process off; events {}
                http { server { listen [::]:8443 ipv6only=off proxy_protocol; return 200 $proxy_protocol_addr; } }' >/tmp/conf
              exec nginx -c /tmp/conf
---
apiVersion: v1
kind: Service
metadata:
  name: nginx
  annotations: {fairlead.dev/share-key: web, fairlead.dev/proxy-protocol: v2}
spec:
  type: LoadBalancer
  ipFamilyPolicy: RequireDualStack
  selector: {app: nginx}
  ports: [{port: 81, targetPort: 8443}]

# n1 holds all VIPs, and n2 comes next.
apiVersion: fairlead.dev/v1alpha1
kind: VIPPool
metadata: {name: lan}
spec:
  addresses: [192.0.2.100-192.0.2.109, "2001:db8::100-2001:db8::109"]
  preferredNodes:
    - {weight: 2, nodeSelector: {matchLabels: {kubernetes.io/hostname: n1}}}
    - {weight: 1, nodeSelector: {matchLabels: {kubernetes.io/hostname: n2}}}

apiVersion: fairlead.dev/v1alpha1
kind: VIPPool
metadata: {name: lan}
spec: {addresses: [192.0.2.100-192.0.2.109, "2001:db8::100-2001:db8::109"]}

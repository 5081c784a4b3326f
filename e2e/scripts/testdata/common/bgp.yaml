apiVersion: fairlead.dev/v1alpha1
kind: BGPPeer
metadata: {name: tor}
spec: {localASN: 64512}
---
apiVersion: fairlead.dev/v1alpha1
kind: VIPPool
metadata: {name: routed}
spec: {announce: [BGP], addresses: [198.51.100.10-198.51.100.19, "2001:db8:b::10-2001:db8:b::19"]}

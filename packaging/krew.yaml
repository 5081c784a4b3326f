apiVersion: krew.googlecontainertools.github.com/v1alpha2
kind: Plugin
metadata:
  name: fairlead
spec:
  version: VERSION
  homepage: https://github.com/fairlead/fairlead
  shortDescription: Explain and move the VIPs of Fairlead
  description: Shows which node holds each of Fairlead's virtual IPs and why, tests and moves them, and converts resources of other load balancers.
  platforms:

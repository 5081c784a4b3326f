apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: fairlead-relay
  namespace: fairlead-system
  labels:
    app.kubernetes.io/name: fairlead
    app.kubernetes.io/component: relay
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: fairlead
      app.kubernetes.io/component: relay
  # The new relay listens beside the old one, which then serves its last connections. So the pod declares no ports,
  # and has no probe: either relay could answer it. A relay that cannot listen ends at once.
  updateStrategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  minReadySeconds: 5
  template:
    metadata:
      labels:
        app.kubernetes.io/name: fairlead
        app.kubernetes.io/component: relay
    spec:
      # The relay gets no token. On OpenShift this account may use the node's network.
      serviceAccountName: fairlead-speaker
      automountServiceAccountToken: false
      hostNetwork: true
      priorityClassName: system-node-critical
      terminationGracePeriodSeconds: 305
      securityContext:
        # nftables and the speaker know the relay by this user.
        runAsUser: 7477
        runAsGroup: 7477
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      nodeSelector:
        kubernetes.io/os: linux
      tolerations:
        - operator: Exists
      containers:
        - name: relay
          image: registry.invalid/fairlead
          command: [fairlead-speaker, relay]
          args: [--drain-timeout=5m]
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests:
              cpu: 100m
              memory: 32Mi
            # --max-connections allows 1 GiB, most of it in the kernel's sockets.
            limits:
              memory: 1536Mi
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]

apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: fairlead-speaker
  namespace: fairlead-system
  labels:
    app.kubernetes.io/name: fairlead
    app.kubernetes.io/component: speaker
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: fairlead
      app.kubernetes.io/component: speaker
  updateStrategy:
    rollingUpdate:
      maxUnavailable: 1
  template:
    metadata:
      labels:
        app.kubernetes.io/name: fairlead
        app.kubernetes.io/component: speaker
      annotations:
        prometheus.io/scrape: "false" # see --remote-metrics
        prometheus.io/port: "7473"
    spec:
      serviceAccountName: fairlead-speaker
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      priorityClassName: system-node-critical
      terminationGracePeriodSeconds: 30
      securityContext:
        # SELinux keeps containers of other types from modules, and from /run/fairlead and /proc/sys of the node.
        seLinuxOptions:
          type: spc_t
        seccompProfile:
          type: RuntimeDefault
      nodeSelector:
        kubernetes.io/os: linux
      tolerations:
        # A control-plane node, or one that is NotReady, can hold a VIP.
        - operator: Exists
      initContainers:
        # Loading modules takes more rights than the speaker has. One that is missing is reported by the speaker itself.
        - name: modules
          image: registry.invalid/fairlead
          command: [fairlead-speaker, prepare]
          args: [--placement=host]
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
              add: [SYS_MODULE]
          volumeMounts:
            - name: modules
              mountPath: /lib/modules
              readOnly: true
      containers:
        - name: speaker
          image: registry.invalid/fairlead
          command: [fairlead-speaker]
          # kubectl describe pod says what a node lacks.
          terminationMessagePolicy: FallbackToLogsOnError
          args:
            - --node-name=$(NODE_NAME)
            - --namespace=$(NAMESPACE)
            - --metrics-address=:7473
            - --node-ips=$(NODE_IPS)
            - --gossip-port=7475
            - --proc-sys-net=/host/proc/sys/net
            - --v=2
          env:
            - name: NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            - name: NODE_IPS
              valueFrom:
                fieldRef:
                  fieldPath: status.hostIPs
            - name: NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            # The limit below, less what the kernel takes for the node's tables. Go collects garbage more often near it.
            - name: GOMEMLIMIT
              value: 768MiB
          ports:
            - name: metrics
              containerPort: 7473
            # Keepalives and tunnel probes between speakers.
            - name: neighbours
              containerPort: 7475
              protocol: UDP
          # No livenessProbe: a speaker that hangs loses its VIPs to others within seconds, and one that is only slow must not
          # be killed: while the API server is away, a new speaker could not take the VIPs up again.
          readinessProbe:
            httpGet:
              path: /readyz
              port: metrics
            periodSeconds: 2
            timeoutSeconds: 5
          resources:
            requests:
              # Its share of a node that is overloaded: a speaker that cannot renew its heartbeat for 4 s loses its VIPs.
              cpu: 100m
              # What a candidate takes among 1,000 nodes and 1,000 Services: see docs/performance.md.
              memory: 128Mi
            # Several times what 10,000 frontends take: see docs/operate/large-clusters.md.
            limits:
              memory: 1Gi
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
              add: [NET_ADMIN, NET_RAW]
          volumeMounts:
            # A container's own /proc/sys is read-only.
            - name: proc-sys-net
              mountPath: /host/proc/sys/net
            # What sysctls were before they were changed; the namespace of isolated placement.
            - name: run
              mountPath: /run/fairlead
              mountPropagation: HostToContainer
      volumes:
        - name: run
          hostPath:
            path: /run/fairlead
            type: DirectoryOrCreate
        - name: modules
          hostPath:
            path: /lib/modules
        - name: proc-sys-net
          hostPath:
            path: /proc/sys/net
            type: Directory

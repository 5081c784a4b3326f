# fairlead-controller: two replicas, one of which works while the other stands by. It needs nothing of its node.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: fairlead-controller
  namespace: fairlead-system
  labels:
    app.kubernetes.io/name: fairlead
    app.kubernetes.io/component: controller
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: fairlead
      app.kubernetes.io/component: controller
  template:
    metadata:
      labels:
        app.kubernetes.io/name: fairlead
        app.kubernetes.io/component: controller
      annotations:
        prometheus.io/scrape: "false" # see --remote-metrics
        prometheus.io/port: "7474"
    spec:
      serviceAccountName: fairlead-controller
      priorityClassName: system-cluster-critical
      # Work under way is finished within 10 s, then the Lease is given back.
      terminationGracePeriodSeconds: 20
      nodeSelector:
        kubernetes.io/os: linux
      tolerations:
        - key: node-role.kubernetes.io/control-plane
          operator: Exists
          effect: NoSchedule
        - key: CriticalAddonsOnly
          operator: Exists
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: fairlead
                    app.kubernetes.io/component: controller
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: controller
          image: registry.invalid/fairlead
          terminationMessagePolicy: FallbackToLogsOnError
          command: [fairlead-controller]
          args:
            - --namespace=$(NAMESPACE)
            - --metrics-address=:7474
            - --load-balancer-class=fairlead.dev/lb
            - --classless=true
            - --vip-configmap=$(NAMESPACE)/fairlead-vips
            - --vip-configmap-selector=fairlead.dev/vips=true
            - -v=1
          env:
            - name: NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            # Nine tenths of the limit below. Go collects garbage more often near it.
            - name: GOMEMLIMIT
              value: 460MiB
          ports:
            - name: metrics
              containerPort: 7474
          startupProbe:
            httpGet:
              path: /healthz
              port: metrics
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 60
          # Generous: a controller that is only slow must not be killed, and the other replica takes over from one that hangs.
          livenessProbe:
            httpGet:
              path: /healthz
              port: metrics
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet:
              path: /readyz
              port: metrics
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests:
              cpu: 50m
              memory: 96Mi
            limits:
              memory: 512Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]

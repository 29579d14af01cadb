# A WebAssembly guest behind HTTP, with its buckets on the cluster `manykv` of the same namespace. Its image:
#
#   FROM manykv:latest
#   COPY guestbook.wasm /guest.wasm
#
# See docs/wasm.md, and examples/guestbook for the guest.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: guestbook
spec:
  replicas: 2
  selector:
    matchLabels: { app: guestbook }
  template:
    metadata:
      labels: { app: guestbook }
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: guestbook
          image: registry.example/guestbook:1.0.0
          args: [wasm, serve, /guest.wasm, --listen=:8080, --http=:9400, --bucket-map, =guestbook, --create, --config=/manykv/client.toml]
          env:
            - name: MANYKV_ZONE # reads prefer the nodes in this pod's zone
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
          ports:
            - name: http
              containerPort: 8080
            - name: metrics
              containerPort: 9400
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
          livenessProbe:
            httpGet: { path: /healthz, port: metrics }
            timeoutSeconds: 5
          resources:
            requests: { cpu: 500m, memory: 512Mi }
            limits: { memory: 2Gi } # 16 instances of at most 64 MiB, and what they send and receive
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - name: manykv
              mountPath: /manykv
              readOnly: true
      volumes:
        - name: manykv
          projected:
            defaultMode: 0440
            sources:
              - secret: { name: manykv-client }
              - configMap: { name: manykv-client, optional: true } # has client.toml where cert-manager makes certificates
---
apiVersion: v1
kind: Service
metadata:
  name: guestbook
spec:
  selector: { app: guestbook }
  ports:
    - name: http
      port: 80
      targetPort: http

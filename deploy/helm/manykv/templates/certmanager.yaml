{{- if eq .Values.tls.mode "certManager" }}
{{- $name := include "manykv.fullname" . }}
{{- $issuer := .Values.tls.certManager.issuer }}
{{- if not $issuer.name }}
# A CA for this cluster only, because anyone with a certificate from it could pose as a node.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-self-signed
  labels:
    {{- include "manykv.labels" . | nindent 4 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-ca
  labels:
    {{- include "manykv.labels" . | nindent 4 }}
spec:
  isCA: true
  commonName: {{ $name }}
  secretName: {{ $name }}-ca
  duration: 87600h
  # A new key would make it another CA, and nodes with certificates from the old and the new one could not connect.
  privateKey: { algorithm: ECDSA, size: 256, rotationPolicy: Never }
  issuerRef: { name: {{ $name }}-self-signed }
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}
  labels:
    {{- include "manykv.labels" . | nindent 4 }}
spec:
  ca:
    secretName: {{ $name }}-ca
---
{{- end }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-client
  labels:
    {{- include "manykv.labels" . | nindent 4 }}
spec:
  secretName: {{ $name }}-client
  uris: [manykv://{{ $name }}/client/{{ include "manykv.clientUser" . }}]
  usages: [digital signature, client auth]
  privateKey: { algorithm: ECDSA, size: 256, rotationPolicy: Always }
  issuerRef:
    name: {{ $issuer.name | default $name }}
    kind: {{ $issuer.kind }}
    group: {{ $issuer.group }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-client
  labels:
    {{- include "manykv.labels" . | nindent 4 }}
data:
  client.toml: |
    addrs = ["{{ $name }}.{{ .Release.Namespace }}.svc:7400"]
    ca_file = "ca.crt"
    cert_file = "tls.crt"
    key_file = "tls.key"
{{- end }}

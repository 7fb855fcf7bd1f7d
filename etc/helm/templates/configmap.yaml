apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "zkdash.fullname" . }}
  labels: {{- include "zkdash.labels" . | nindent 4 }}
data:
  00-chart.conf: |
    {{- include "zkdash.config" . | nindent 4 }}
  10-clusters.conf: |
    # clusters
    {{- range $name, $servers := .Values.clusters }}
    [zookeeper:{{ $name }}]
    z_path = zookeeper://{{ $servers }}
    {{- end }}
    {{- with .Values.discovery.labels }}
    [kubernetes]
    labels =
      {{- range . }}
      {{ . }}
      {{- end }}
    namespaces = {{ join ", " $.Values.discovery.namespaces }}
    {{- with $.Values.discovery.tags }}
    tags = {{ join ", " . }}
    {{- end }}
    {{- end }}
  20-config.conf: |
    # config
    {{- .Values.config | nindent 4 }}

{{- /* Refuses each setting of `site` that the pods' flags would overrule, or that cannot work in a pod. */ -}}
{{- define "nbos.checkSite" -}}
{{- $site := .Values.site | default dict -}}
{{- $refused := dict
  "workspace" "the workspace is the volume of the value `workspace`"
  "accounts" "the gateway's pod is not root"
  "handOverMs" "set agents.gracePeriodSeconds instead"
  "docker.image" "set image.kernel instead"
  "gateway.voters" "set gateway.voters instead" -}}
{{- range list "hosts" "gateway.hosts" }}{{ $_ := set $refused . "set gateway.hosts instead" }}{{ end -}}
{{- range list "gpusPerHost" "gateway.gpusPerHost" "gateway.gpuDevice" }}{{ $_ := set $refused . "set agents.pools instead" }}{{ end -}}
{{- range list "gateway.keys" "agents.keys" }}{{ $_ := set $refused . "set secrets.keys instead" }}{{ end -}}
{{- range list "docker.engine" "docker.containerUser" "gateway.data" "gateway.host" "gateway.port" "gateway.listen" "gateway.behindProxy" "agents.data" "agents.join" "agents.listen" "agents.trustNetwork" -}}
{{- $_ := set $refused . "the chart sets it" -}}
{{- end -}}
{{- $contained := eq .Values.kernels "containers" -}}
{{- if $contained }}{{ $_ := set $refused "python" "containers have the Python of image.kernel" }}{{ end -}}
{{- if eq $contained (eq (toString $site.docker) "false") }}{{ $_ := set $refused "docker" "set the value `kernels` instead" }}{{ end -}}
{{- if .Values.secrets.openid }}{{ $_ := set $refused "gateway.openid" "secrets.openid is set too" }}{{ end -}}
{{- if not (has .Values.store (list "none" $site.store)) }}{{ $_ := set $refused "store" "the value `store` names another" }}{{ end -}}
{{- range $path, $why := $refused -}}
{{- $names := splitList "." $path -}}
{{- $section := ternary $site (get $site (first $names)) (eq (len $names) 1) -}}
{{- if kindIs "map" $section -}}
{{- if hasKey $section (last $names) }}{{ fail (printf "site.%s cannot take effect, so remove it: %s" $path $why) }}{{ end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "nbos.store" -}}
{{- dig "store" .Values.store (.Values.site | default dict) -}}
{{- end -}}

{{- include "fairlead.objects" (dict "root" $ "kind" "VIPPool" "specs" .Values.pools) }}
{{- include "fairlead.objects" (dict "root" $ "kind" "BGPPeer" "specs" .Values.bgpPeers) }}

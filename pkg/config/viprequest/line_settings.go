package viprequest

import (
	"cmp"
	"encoding/json"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// annotationLines is an annotation on a VIP. It has the last valid methods of ConfigMap lines, and the annotations that
// they override.
const annotationLines = v1alpha1.GroupName + "/lines"

// LineSettings are the values that together decide the forwarding mode and the PROXY protocol of a mapped Service: the
// method of its line, and two of its annotations. A frontend does not show which of them produced its settings. So the
// VIP records them, and while one is invalid, its recorded value applies.
type LineSettings struct {
	Method        Method                 `json:"method,omitempty"`
	Forwarding    v1alpha1.Forwarding    `json:"forwarding,omitempty"`
	ProxyProtocol v1alpha1.ProxyProtocol `json:"proxyProtocol,omitempty"`
	ProxyPorts    []int32                `json:"proxyPorts,omitempty"`
}

// Lines has the LineSettings of the Services that one ConfigMap maps to an address, by namespace/name.
type Lines map[string]LineSettings

// recordedLines returns the Lines of each ConfigMap on a VIP. A damaged annotation counts as missing.
func recordedLines(vip *v1alpha1.VIP) (byConfigMap map[string]Lines) {
	if json.Unmarshal([]byte(vip.Annotations[annotationLines]), &byConfigMap) != nil || byConfigMap == nil {
		return map[string]Lines{}
	}
	return byConfigMap
}

func (l Lines) annotationFor(vip *v1alpha1.VIP, configMap string) string {
	all := recordedLines(vip)
	delete(all, configMap)
	if len(l) > 0 {
		all[configMap] = l
	}
	if len(all) == 0 {
		return ""
	}
	text, _ := json.Marshal(all) // cannot fail for strings and numbers
	return string(text)
}

// AreRecorded reports whether Record would leave the VIP unchanged.
func (l Lines) AreRecorded(vip *v1alpha1.VIP, configMap string) bool {
	return vip.Annotations[annotationLines] == l.annotationFor(vip, configMap)
}

// Record replaces the lines of a ConfigMap (namespace/name) in the annotation of a VIP.
func (l Lines) Record(vip *v1alpha1.VIP, configMap string) {
	if text := l.annotationFor(vip, configMap); text != "" {
		metav1.SetMetaDataAnnotation(&vip.ObjectMeta, annotationLines, text)
	} else {
		delete(vip.Annotations, annotationLines)
	}
}

// Add adds the settings of a mapped Service, unless one of them is invalid and was never recorded.
func (l Lines) Add(r Request) {
	if r.lineIsRestored || !r.isInvalid(lineValues...) {
		l[r.Service.Namespace+"/"+r.Service.Name] = r.line
	}
}

// lineValues names the values in LineSettings.
var lineValues = []string{lineMethod, AnnotationForwarding, AnnotationProxyProtocol}

// setLine sets the forwarding mode and the PROXY protocol of a mapped Service.
func (r *Request) setLine(line LineSettings) {
	r.line = line
	r.settings.Forwarding = cmp.Or(methods[line.Method], line.Forwarding)
	r.proxyProtocol = proxyProtocolRequest{line.ProxyProtocol, line.ProxyPorts}.forMethod(line.Method)
}

// restoreLine replaces the invalid line settings of a mapped Service with those that the VIP has recorded.
func (r *Request) restoreLine(vip *v1alpha1.VIP) {
	if r.configMap == "" || !r.isInvalid(lineValues...) {
		return
	}
	last, isRecorded := recordedLines(vip)[r.configMap][r.Service.Namespace+"/"+r.Service.Name]
	if !isRecorded {
		return
	}

	line := r.line
	if r.isInvalid(lineMethod) {
		line.Method = last.Method
	}
	if r.isInvalid(AnnotationForwarding) {
		line.Forwarding = last.Forwarding
	}
	if r.isInvalid(AnnotationProxyProtocol) {
		line.ProxyProtocol, line.ProxyPorts = last.ProxyProtocol, last.ProxyPorts
	}

	r.setLine(line)
	r.lineIsRestored = true
}

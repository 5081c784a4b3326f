package scripts

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/yaml"

	"github.com/fairlead/fairlead/e2e/stories"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// settleTime lets all speakers join the election, and hear each other.
const settleTime = 3 * time.Second

func (p *scriptRun) objectCommands() map[string]command {
	return map[string]command{
		"nodes":   silentCommand("NODE...", p.addNodes),
		"remove":  p.nodeCommand("", p.removeNode),
		"backup":  silentCommand("", func([]string) error { p.store.backUp(); return nil }),
		"restore": silentCommand("REVISION", p.restoreEtcd),
		"exists":  silentCommand("RESOURCE NAME", func(args []string) error { return p.exists(keyOf(args[0], args[1])) }),
		"apply":   silentCommand("FILE...", p.apply),
		"patch":   silentCommand("RESOURCE NAME YAML", func(args []string) error { return p.patch(keyOf(args[0], args[1]), args[2]) }),
		"delete":  silentCommand("RESOURCE NAME", func(args []string) error { _, err := p.store.delete(keyOf(args[0], args[1]), nil); return err }),
		"pods":    silentCommand("SERVICE [POD...]", p.setPods),
	}
}

// keyOf returns the key of NAME or NAMESPACE/NAME.
func keyOf(resource, name string) objectKey {
	k := objectKey{resource: strings.ToLower(resource) + "s", name: name}
	if namespace, name, qualified := strings.Cut(name, "/"); qualified {
		k.namespace, k.name = namespace, name
	} else if slices.Contains([]string{"services", "endpointslices", "configmaps"}, k.resource) {
		k.namespace = "default"
	}
	return k
}

var knownTypes = sync.OnceValue(func() *runtime.Scheme {
	types := runtime.NewScheme()
	mustSucceed(errors.Join(appsv1.AddToScheme(types), corev1.AddToScheme(types), discoveryv1.AddToScheme(types), v1alpha1.AddToScheme(types)))
	return types
})

// checkUnknownFields returns an error if an object has a field that its type lacks.
func checkUnknownFields(o *object) error {
	typed, err := knownTypes().New(o.GroupVersionKind())
	if err != nil {
		return err
	}
	return runtime.DefaultUnstructuredConverter.FromUnstructuredWithValidation(o.Object, typed, true)
}

func (p *scriptRun) patch(k objectKey, text string) error {
	data, err := yaml.YAMLToJSON([]byte("{" + text + "}"))
	if err != nil {
		return err
	}
	o, err := p.store.update(k, data, true, everything)
	if err != nil {
		return err
	}
	return checkUnknownFields(o)
}

// createOrMerge creates an object, or merges it into the existing one.
func (p *scriptRun) createOrMerge(text []byte) error {
	o := &object{}
	data, err := yaml.YAMLToJSON(text)
	if err := errors.Join(err, o.UnmarshalJSON(data)); err != nil {
		return err
	}
	k := keyOf(o.GetKind(), strings.TrimPrefix(o.GetNamespace()+"/"+o.GetName(), "/"))
	_, err = p.store.get(k)
	if err == nil {
		_, err = p.store.update(k, data, true, everything)
	} else {
		_, err = p.store.create(k, o)
	}
	return errors.Join(err, checkUnknownFields(o))
}

// apply puts the objects of sections, or of files in testdata/common.
func (p *scriptRun) apply(names []string) (err error) {
	for i, name := range names {
		if i > 0 {
			p.advanceTime(100 * time.Millisecond) // as between two commands of kubectl
		}
		text, missing := os.ReadFile(filepath.Join("testdata", "common", name))
		for _, f := range p.archive.Files {
			if f.Name == name {
				text, missing, p.sectionsCompared[name] = f.Data, nil, 1
			}
		}
		if missing != nil {
			return missing
		}
		for document := range strings.SplitSeq(string(text), "\n---\n") {
			err = errors.Join(err, p.createOrMerge([]byte(document)))
		}
	}
	return err
}

const nodeFormat = `{apiVersion: v1, kind: Node, metadata: {name: %[1]s, labels: {kubernetes.io/hostname: %[1]s}},
  spec: {podCIDRs: [10.244.%[2]d.0/24, "fd00:244:%[2]d::/64"]},
  status: {conditions: [{type: Ready, status: "True"}],
    addresses: [{type: InternalIP, address: %[3]s}, {type: InternalIP, address: "%[4]s"}]}}`

// addNodes boots nodes with a speaker each, and the first time also a controller.
func (p *scriptRun) addNodes(names []string) error {
	if len(p.controllers) == 0 {
		for _, name := range []string{"default", "shop", namespace} {
			mustSucceed(p.createOrMerge(fmt.Appendf(nil, "{apiVersion: v1, kind: Namespace, metadata: {name: %s}}", name)))
		}
		p.startController()
	}
	for _, name := range names {
		if err := p.join(name); err != nil {
			return err
		}
	}
	p.advanceTime(settleTime)
	return nil
}

// join boots a new machine. It may have the name of one that was removed.
func (p *scriptRun) join(name string) error {
	n, err := newNode(p.world, name)
	if err != nil {
		return err
	}
	mustSucceed(p.createOrMerge(fmt.Appendf(nil, nodeFormat, name, n.number, n.addresses[0], n.addresses[1])))
	p.locked(func() {
		n.kernel = newKernel(n)
		p.nodes = slices.DeleteFunc(slices.Clone(p.nodes), func(old *node) bool { return old.name == name && old.kernel == nil })
		p.nodes = append(p.nodes, n)
	})
	n.start()
	return nil
}

// removeNode shuts a machine down unless it is off, and deletes its Node and the pod of its speaker.
func (p *scriptRun) removeNode(n *node, _ []string) error {
	if err := p.stopSpeaker(n, []string{"shutdown"}); err != nil {
		return err
	}
	mustSucceed(p.powerOff(n, nil))
	must(p.store.delete(objectKey{"pods", namespace, "speaker-" + n.name}, nil))
	_, err := p.store.delete(keyOf("node", n.name), nil)
	return err
}

// setPods writes the EndpointSlices of a Service. The Ith pod of the list on node nK has the addresses
// 10.244.K.I and fd00:244:K::I, plus 10 for each Service before it, and listens at the target ports.
func (p *scriptRun) setPods(args []string) error {
	k := keyOf("service", args[0])
	stored, err := p.store.get(k)
	if err != nil {
		return err
	}
	service := convert[corev1.Service](stored)
	if !slices.Contains(p.services, k) {
		p.services = append(p.services, k)
	}
	var pods []storyPod
	counts := map[string]int{}
	for _, text := range args[1:] {
		node, state, _ := strings.Cut(text, ":")
		if !slices.Contains([]string{"", "unready", "terminating", "terminating,unready"}, state) {
			return fmt.Errorf("pod %q: write NODE, NODE:unready, NODE:terminating or NODE:terminating,unready", text)
		}
		counts[node]++
		pod := stories.Pod{Node: node, Unready: strings.Contains(state, "unready"), Terminating: strings.Contains(state, "terminating")}
		pods = append(pods, storyPod{pod, 10*slices.Index(p.services, k) + counts[node]})
	}
	return p.putSlices(service, pods)
}

func podAddress(node string, number int, ipv4 bool) netip.Addr {
	if ipv4 {
		return netip.MustParseAddr("10.244." + node[1:] + "." + strconv.Itoa(number))
	}
	return netip.MustParseAddr("fd00:244:" + node[1:] + "::" + strconv.Itoa(number))
}

func (p *scriptRun) putSlices(service *corev1.Service, pods []storyPod) (err error) {
	for _, family := range service.Spec.IPFamilies {
		slice := discoveryv1.EndpointSlice{
			TypeMeta:    metav1.TypeMeta{APIVersion: "discovery.k8s.io/v1", Kind: "EndpointSlice"},
			AddressType: discoveryv1.AddressType(family), Endpoints: []discoveryv1.Endpoint{},
		}
		slice.Namespace, slice.Name = service.Namespace, service.Name+"-"+strings.ToLower(string(family))
		slice.Labels = map[string]string{
			discoveryv1.LabelServiceName: service.Name, discoveryv1.LabelManagedBy: "endpointslice-controller.k8s.io",
		}
		for _, port := range service.Spec.Ports {
			slice.Ports = append(slice.Ports, discoveryv1.EndpointPort{Name: &port.Name, Protocol: &port.Protocol, Port: &port.TargetPort.IntVal})
		}
		for _, pod := range pods {
			slice.Endpoints = append(slice.Endpoints, discoveryv1.Endpoint{
				Addresses: []string{pod.address(family == corev1.IPv4Protocol).String()}, NodeName: &pod.Node,
				Conditions: discoveryv1.EndpointConditions{
					Ready: new(!pod.Unready && !pod.Terminating), Serving: new(!pod.Unready), Terminating: &pod.Terminating,
				},
			})
		}
		err = errors.Join(err, p.createOrMerge(must(json.Marshal(slice))))
	}
	return err
}

func convert[T any](o *object) *T {
	typed := new(T)
	mustSucceed(runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, typed))
	return typed
}

// listObjects returns the objects of a resource, in the order of their names.
func listObjects[T any](w *world, resource string) (typed []*T) {
	objects, _ := w.store.list(objectKey{resource: resource})
	for _, o := range objects {
		typed = append(typed, convert[T](o))
	}
	return typed
}

package scripts

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	jsonpatch "gopkg.in/evanphx/json-patch.v4"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"
	"sigs.k8s.io/yaml"
)

type object = unstructured.Unstructured

// objectKey names an object. Without a name it stands for all objects of a resource.
type objectKey struct{ resource, namespace, name string }

func (k objectKey) covers(other objectKey) bool {
	return k.resource == other.resource && (k.namespace == "" || k.namespace == other.namespace) &&
		(k.name == "" || k.name == other.name)
}

// storeChange is an entry of the store's history.
type storeChange struct {
	objectKey
	before, object *object
	event          func() []byte // for watches
}

// store is the memory of the API server: versions, conflicts, generations, the subresource status, and the
// defaults of the CRDs. Stored objects never change.
type store struct {
	notify func()
	full   atomic.Bool // it refuses new and changed objects, except those of the scripts

	mu         sync.Mutex
	objects    map[objectKey]*object
	history    []storeChange
	version    int
	currentRun apiServerRun
	backup     *backup

	mayHaveGarbage bool
}

var errFull = apierrors.NewInternalError(errors.New("etcdserver: mvcc: database space exceeded"))

// writeScope is what a write may change.
type writeScope int

const (
	allButStatus writeScope = iota
	onlyStatus
	everything // for scripts, which also play kubelet
)

func (s *store) get(k objectKey) (*object, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.objects[k] == nil {
		return nil, apierrors.NewNotFound(schema.GroupResource{Resource: k.resource}, k.name)
	}
	return s.objects[k], nil
}

// list returns objects in the order of their names, and the version of the store.
func (s *store) list(k objectKey) (found []*object, version int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for other, o := range s.objects {
		if k.covers(other) {
			found = append(found, o)
		}
	}
	slices.SortFunc(found, func(a, b *object) int { return strings.Compare(a.GetName(), b.GetName()) })
	return found, s.version
}

// changesSince returns the history from an index on.
func (s *store) changesSince(index int) []storeChange {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.history[min(index, len(s.history)):]
}

func (s *store) create(k objectKey, o *object) (*object, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.objects[k] != nil {
		return nil, apierrors.NewAlreadyExists(schema.GroupResource{Resource: k.resource}, k.name)
	}
	o.SetUID(types.UID(fmt.Sprint("uid-", len(s.history))))
	o.SetCreationTimestamp(metav1.Now())
	o.SetGeneration(1)
	o.SetNamespace(k.namespace)
	fillDefaults(o.Object, schemas()[k.resource])
	return s.record(k, watch.Added, o), nil
}

// update replaces an object, or merges a patch into it.
func (s *store) update(k objectKey, data []byte, merge bool, may writeScope) (*object, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old, o, group := s.objects[k], &object{}, schema.GroupResource{Resource: k.resource}
	if old == nil {
		return nil, apierrors.NewNotFound(group, k.name)
	}
	var err error
	if merge {
		data, err = jsonpatch.MergePatch(must(json.Marshal(old)), data)
	}
	if err := errors.Join(err, o.UnmarshalJSON(data)); err != nil {
		return nil, apierrors.NewBadRequest(err.Error())
	}
	if o.GetResourceVersion() != old.GetResourceVersion() || o.GetUID() != old.GetUID() {
		return nil, apierrors.NewConflict(group, k.name, errors.New("the object has been modified"))
	}
	status := o.Object["status"]
	switch may {
	case everything:
	case onlyStatus:
		annotations := o.GetAnnotations()
		o = old.DeepCopy()
		if k.resource == "services" { // unlike that of a custom resource, this status takes metadata
			o.SetAnnotations(annotations)
		}
	case allButStatus:
		status = old.Object["status"]
	}
	o.Object["status"] = status
	if status == nil {
		delete(o.Object, "status")
	}
	fillDefaults(o.Object, schemas()[k.resource])
	if !reflect.DeepEqual(old.Object["spec"], o.Object["spec"]) {
		o.SetGeneration(old.GetGeneration() + 1)
	}
	if reflect.DeepEqual(old, o) {
		return old, nil
	}
	if s.full.Load() && may != everything {
		return nil, errFull
	}
	return s.record(k, watch.Modified, o), nil
}

func (s *store) delete(k objectKey, only *metav1.Preconditions) (*object, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch old, group := s.objects[k], (schema.GroupResource{Resource: k.resource}); {
	case old == nil:
		return nil, apierrors.NewNotFound(group, k.name)
	case only != nil && (only.UID != nil && *only.UID != old.GetUID() ||
		only.ResourceVersion != nil && *only.ResourceVersion != old.GetResourceVersion()):
		return nil, apierrors.NewConflict(group, k.name, errors.New("a precondition failed"))
	default:
		return s.record(k, watch.Deleted, old.DeepCopy()), nil
	}
}

func (s *store) record(k objectKey, kind watch.EventType, o *object) *object {
	s.version++
	o.SetResourceVersion(strconv.Itoa(s.version))
	s.mayHaveGarbage = s.mayHaveGarbage || kind == watch.Deleted || len(o.GetOwnerReferences()) > 0
	event := sync.OnceValue(func() []byte { return encodeEvent(kind, o) })
	s.objects[k], s.history = o, append(s.history, storeChange{k, s.objects[k], o, event})
	if kind == watch.Deleted {
		delete(s.objects, k)
	}
	s.notify()
	return o
}

// defaultsSchema is the part of an OpenAPI schema that has the defaults.
type defaultsSchema struct {
	Default    any
	Properties map[string]*defaultsSchema
	Items      *defaultsSchema
}

// serviceDefaults has the defaults of Kubernetes that Fairlead reads.
const serviceDefaults = `properties: {spec: {properties: {
  ipFamilies: {default: [IPv4]}, ipFamilyPolicy: {default: SingleStack}, sessionAffinity: {default: None},
  externalTrafficPolicy: {default: Cluster}, ports: {items: {properties: {protocol: {default: TCP}}}}}}}`

// schemas returns the shapes of the CRDs that users install, and of Services, by resource.
var schemas = sync.OnceValue(func() map[string]*defaultsSchema {
	all := map[string]*defaultsSchema{"services": {}}
	mustSucceed(yaml.Unmarshal([]byte(serviceDefaults), all["services"]))
	for _, file := range must(filepath.Glob("../../manifests/crds/fairlead.dev_*.yaml")) {
		var crd struct {
			Spec struct {
				Names    struct{ Plural string }
				Versions []struct {
					Schema struct{ OpenAPIV3Schema *defaultsSchema }
				}
			}
		}
		mustSucceed(yaml.Unmarshal(must(os.ReadFile(file)), &crd))
		all[crd.Spec.Names.Plural] = crd.Spec.Versions[0].Schema.OpenAPIV3Schema
	}
	if all["vips"] == nil {
		panic(fmt.Sprint("no CRD of VIPs among ", slices.Collect(maps.Keys(all))))
	}
	return all
})

func fillDefaults(value any, s *defaultsSchema) {
	if s == nil {
		return
	}
	switch value := value.(type) {
	case []any:
		for _, item := range value {
			fillDefaults(item, s.Items)
		}
	case map[string]any:
		for name, property := range s.Properties {
			if number, is := property.Default.(float64); is && value[name] == nil {
				value[name] = int64(number)
			} else if value[name] == nil && property.Default != nil {
				value[name] = property.Default
			}
			fillDefaults(value[name], property)
		}
	}
}

func must[T any](value T, err error) T {
	mustSucceed(err)
	return value
}

func mustSucceed(err error) {
	if err != nil {
		panic(err)
	}
}

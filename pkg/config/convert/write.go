package convert

import (
	"bytes"
	"encoding/json"
	"fmt"

	"sigs.k8s.io/yaml"
)

// YAML returns the objects as YAML documents, pools first, without fields that only the API server
// sets.
func (r Result) YAML() ([]byte, error) {
	documents, err := r.documents()
	return bytes.Join(documents, []byte("---\n")), err
}

func (r Result) documents() ([][]byte, error) {
	var objects []any
	for i := range r.Pools {
		objects = append(objects, &r.Pools[i])
	}
	for i := range r.Peers {
		objects = append(objects, &r.Peers[i])
	}
	for i := range r.Reservations {
		objects = append(objects, &r.Reservations[i])
	}
	if r.Map != nil {
		objects = append(objects, r.Map)
	}

	var documents [][]byte
	for _, o := range objects {
		document, err := marshalObject(o)
		if err != nil {
			return nil, fmt.Errorf("write %T: %w", o, err)
		}
		documents = append(documents, document)
	}
	return documents, nil
}

// marshalObject encodes an object without status and creationTimestamp. The Go type would include
// both fields even if empty.
func marshalObject(o any) ([]byte, error) {
	text, err := json.Marshal(o)
	if err != nil {
		return nil, err
	}

	var fields map[string]json.RawMessage
	if err := json.Unmarshal(text, &fields); err != nil {
		return nil, err
	}
	var meta map[string]json.RawMessage
	if err := json.Unmarshal(fields["metadata"], &meta); err != nil {
		return nil, err
	}

	delete(fields, "status")
	delete(meta, "creationTimestamp")
	fields["metadata"], err = json.Marshal(meta)
	if err != nil {
		return nil, err
	}

	text, err = json.Marshal(fields)
	if err != nil {
		return nil, err
	}
	return yaml.JSONToYAML(text)
}

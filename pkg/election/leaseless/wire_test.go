package leaseless

import "testing"

// Released hosts exchange this datagram with new ones during an upgrade. The test decodes and encodes it, so it fails
// if a JSON key is renamed.
func TestHeartbeatsKeepTheirJSONKeys(t *testing.T) {
	const released = `{"seq":7,"version":1,"host":"a","epoch":8,"file":"digest","addresses":["10.0.0.1"],` +
		`"macs":["02:00:00:00:00:01"],"stopping":true,"unfit":["10.0.0.5"],"unreached":["10.0.0.6"],` +
		`"holds":{"10.0.0.7":1},"leaving":{"10.0.0.8":{"to":"b","why":"a command moved it"}},` +
		`"hears":{"b":{"10.0.0.9":2}}}`
	decoded, err := new(codec).decode([]byte(released))
	if err != nil {
		t.Fatal(err)
	}
	written, err := new(codec).encode(decoded)
	if err != nil {
		t.Fatal(err)
	}
	if string(written) != released {
		t.Errorf("wrote %s, want %s", written, released)
	}
}

package ipvs

import "testing"

func TestKernelIdleBackendHasNoConnections(t *testing.T) {
	k := realKernel(t)
	apply(t, k, virtualService(tcp("[fd00::100]:80"), rr, backend("[fd00::1]:8080", 1)))
	counts, err := k.Connections(tcp("[fd00::100]:80"))
	if got, known := counts[backend("[fd00::1]:8080", 1).Addr]; err != nil || !known || got != 0 ||
		len(counts) != 1 {
		t.Errorf("counts %v, error %v, want one backend without connections", counts, err)
	}
	counts, err = k.Connections(tcp("10.0.0.100:80"))
	if err != nil || len(counts) != 0 {
		t.Errorf("a missing server has counts %v, error %v", counts, err)
	}
}

package routerconfig

import (
	"strings"
	"testing"
)

func TestLongNamesStayDistinctInBIRD(t *testing.T) {
	long := strings.Repeat("a", birdMaxName)
	if a, b := birdName(long+"1"), birdName(long+"2"); a == b || len(a) != birdMaxName+len("''") {
		t.Errorf("long names become %s and %s", a, b)
	}
}

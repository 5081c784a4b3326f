package charts

import (
	"strings"
	"testing"
)

// The first release gives the chart a default image, and deletes this file.
func TestTheChartRejectsItsPlaceholderImage(t *testing.T) {
	if _, err := render(t, ""); err == nil || !strings.Contains(err.Error(), "pass --set image=") {
		t.Errorf("got error %v, want one that asks for an image", err)
	}
}

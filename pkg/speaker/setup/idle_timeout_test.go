package setup

import "testing"

func TestIdleTimeoutTakesWholeMinutes(t *testing.T) {
	for text, valid := range map[string]bool{"1m": true, "900s": true, "120h": true, "90s": false, "0": false, "-1h": false, "121h": false, "900": false} {
		if err := new(IdleTimeout).Set(text); (err == nil) != valid {
			t.Errorf("%s: error %v, want valid: %v", text, err, valid)
		}
	}
}

package charts

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

func TestEachAlertCanBeLeftOutAlone(t *testing.T) {
	without := func(name string) string {
		return "monitoring: {rules: true, disabledAlerts: [" + name + "]}"
	}
	rulesOf := func(values string) []any {
		return at(mustRender(t, values)["PrometheusRule fairlead-system/fairlead"], "spec", "groups", 0, "rules").([]any)
	}
	all := rulesOf(without(""))
	for i, rule := range all {
		name := at(rule, "alert").(string)
		want := slices.DeleteFunc(slices.Clone(all), func(other any) bool { return at(other, "alert") == name })
		if got := rulesOf(without(name)); !reflect.DeepEqual(got, want) {
			t.Errorf("without alert %d, %s, the rules are %v", i, name, got)
		}
	}
	if _, err := render(t, "image: "+image+"\n"+without("FairleadNoBGP")); err == nil || !strings.Contains(err.Error(), `no alert "FairleadNoBGP"`) {
		t.Errorf("a misspelt name gives the error %v", err)
	}
}

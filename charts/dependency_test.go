package charts

import (
	"strings"
	"testing"

	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	helmchart "helm.sh/helm/v4/pkg/chart/v2"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	chartutil "helm.sh/helm/v4/pkg/chart/v2/util"
	"helm.sh/helm/v4/pkg/engine"
)

func TestTheChartWorksAsADependency(t *testing.T) {
	for _, enabled := range []bool{true, false} {
		chart, err := loader.Load("fairlead")
		if err != nil {
			t.Fatal(err)
		}
		dependency := &helmchart.Dependency{Name: "fairlead", Version: "*", Condition: "fairlead.enabled"}
		parent := &helmchart.Chart{Metadata: &helmchart.Metadata{Name: "platform", Dependencies: []*helmchart.Dependency{dependency}}}
		parent.AddDependency(chart)
		values := object{"global": object{"site": "a"}, "fairlead": object{"enabled": enabled, "image": image}}
		if err := chartutil.ProcessDependencies(parent, values); err != nil {
			t.Fatal(err)
		}
		all, err := util.ToRenderValues(parent, values, common.ReleaseOptions{Name: "platform", Namespace: "lb"}, nil)
		if err != nil {
			t.Fatal(err)
		}
		files, err := engine.Render(parent, all)
		hasPods := strings.Contains(files["platform/charts/fairlead/templates/fairlead.yaml"], image)
		if err != nil || hasPods != enabled {
			t.Errorf("enabled is %t, the chart has pods: %t, error %v", enabled, hasPods, err)
		}
	}
}

package controller

import (
	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/client-go/tools/cache"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// reasonUnreported stands for a VIP whose status no speaker has written.
const reasonUnreported = "Unreported"

// noHolderCollector exports the metric fairlead_vip_without_holder: the VIPs in use that no node announces. The
// speakers know them too, but each of a thousand speakers would repeat the series.
type noHolderCollector struct {
	vips cache.Store
	desc *prometheus.Desc
}

func newNoHolderCollector(vips cache.Store) *noHolderCollector {
	return &noHolderCollector{vips: vips, desc: prometheus.NewDesc("fairlead_vip_without_holder",
		"1 for each VIP in use that no node announces, with the reason of its condition Held.",
		[]string{"vip", "reason"}, nil)}
}

// Describe implements prometheus.Collector.
func (c *noHolderCollector) Describe(ch chan<- *prometheus.Desc) { ch <- c.desc }

// Collect implements prometheus.Collector.
func (c *noHolderCollector) Collect(ch chan<- prometheus.Metric) {
	for _, object := range c.vips.List() {
		vip, ok := object.(*v1alpha1.VIP)
		if !ok || vip.Status.Node != "" || vip.DeletionTimestamp != nil || !vip.Spec.InUse() {
			continue
		}
		reason := reasonUnreported
		if held := meta.FindStatusCondition(vip.Status.Conditions, v1alpha1.VIPHeld); held != nil {
			reason = held.Reason
		}
		ch <- prometheus.MustNewConstMetric(c.desc, prometheus.GaugeValue, 1, vip.Spec.Address, reason)
	}
}

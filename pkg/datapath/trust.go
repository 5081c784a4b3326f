package datapath

import "maps"

// trust says how well the datapath knows the kernel state of one layer. Reading a layer with
// thousands of VIPs takes long, so Apply reads a layer only if Apply does not trust the layer.
type trust int

const (
	unknown trust = iota // there was no Apply yet, or the last Apply did not finish the layer
	doubted              // another program may have changed the state that the last Apply left
	trusted              // the layer has the state that the last Apply left
)

// Invalidate makes the next Apply read and repair some layers. Invalidate may run at the same time as Apply.
// The Apply after the running Apply then reads the layers.
func (d *Datapath) Invalidate(layers ...Layer) { d.lower(doubted, layers...) }

// lower limits the trust in some layers to most.
func (d *Datapath) lower(most trust, layers ...Layer) {
	d.knownMu.Lock()
	defer d.knownMu.Unlock()
	for _, layer := range layers {
		d.nextTrust[layer] = min(d.nextTrust[layer], most)
	}
}

// takeTrust returns the trust in each layer for an Apply that begins. The layers count as trusted
// afterwards, unless the Apply fails or Doubt is called meanwhile.
func (d *Datapath) takeTrust() map[Layer]trust {
	d.knownMu.Lock()
	defer d.knownMu.Unlock()
	before := maps.Clone(d.nextTrust)
	for _, layer := range Layers {
		d.nextTrust[layer] = trusted
	}
	return before
}

package datapath

import "maps"

// cacheValidity says whether the state that the datapath remembers of a layer still matches the kernel. Reading
// a layer with thousands of VIPs takes long, so Apply reads a layer only if its cache is not valid.
type cacheValidity int

const (
	cacheUnknown cacheValidity = iota // there was no Apply yet, or the last Apply did not finish the layer
	cacheStale                        // another program may have changed the state that the last Apply left
	cacheValid                        // the layer has the state that the last Apply left
)

// Invalidate makes the next Apply read the given layers from the kernel and repair them. It may be called while Apply
// runs, and then takes effect in the following Apply.
func (d *Datapath) Invalidate(layers ...Layer) { d.lowerCacheValidity(cacheStale, layers...) }

// lowerCacheValidity sets the cache validity of the given layers to limit, unless it is already lower.
func (d *Datapath) lowerCacheValidity(limit cacheValidity, layers ...Layer) {
	d.cacheMu.Lock()
	defer d.cacheMu.Unlock()
	for _, layer := range layers {
		d.nextCacheValidity[layer] = min(d.nextCacheValidity[layer], limit)
	}
}

// takeCacheValidity is called at the start of an Apply, and returns the cache validity of each layer. It then marks all
// caches as valid for the following Apply. They stay valid unless this Apply fails or Invalidate is called.
func (d *Datapath) takeCacheValidity() map[Layer]cacheValidity {
	d.cacheMu.Lock()
	defer d.cacheMu.Unlock()
	before := maps.Clone(d.nextCacheValidity)
	for _, layer := range Layers {
		d.nextCacheValidity[layer] = cacheValid
	}
	return before
}

// Package viprequest reads the requests of Services and ConfigMaps to Fairlead. The package decides
// whether Fairlead serves a Service, and reads the Service's address families, addresses, pool and
// sharing of addresses. The package reads which Services a ConfigMap maps to an address, and
// derives the frontends of a VIP. Outside a cluster the package reads VIPs from the file lb.yaml.
//
// The package is pure: all results depend only on the objects. The package owns the fairlead.dev
// annotations and the names of VIP objects, and changes nothing. The package does not promise that
// a request can be met.
package viprequest

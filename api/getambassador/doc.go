// Package getambassador defines the getambassador.io resources as Go types and converts all of
// their published versions to v3alpha1, the hub version.
//
// [Decode] never panics and reports problems with the path of the field. It never silently drops a
// field of the v3alpha1 schema, and a converted v1 or v2 object means the same as before. An
// unknown field is a warning, because an API server would have pruned it. A wrong type, a value
// outside its enumeration or a missing required field makes the object invalid.
//
// Other packages define what fields mean together: defaults, references between objects, service
// names, the order of routes. Fields that have no effect according to Emissary's documentation are
// decoded too, so that findings can name them.
//
// The package is pure: it uses no clock, disk, network, randomness or goroutines.
package getambassador

//go:generate go run ./crdgen -hub ../../charts/chancery-crds/definitions -legacy ../../charts/chancery-crds/v2

// Package alone lets an edge that is cut off from the hub serve the changes of its own cluster.
//
// While a hub answers, the edge keeps an Excerpt of the ledger. When none has answered for some
// time, it continues the excerpt as a branch: the collector's core makes events of the cluster's
// objects, and the fleet's core decides about them as it does in a hub. The branch is never merged,
// because the cluster's collector reports the same changes. When a hub answers again, the edge
// records what it served, and follows the first target that has all of it.
//
// docs/adr/0013-an-edge-that-is-alone-continues-the-fold.md has the reasons.
package alone

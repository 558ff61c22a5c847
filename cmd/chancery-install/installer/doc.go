// Package installer installs, upgrades, checks and removes the chart on several clusters.
//
// It keeps no state of its own. Each run reads the clusters, checks all of them before it writes to
// any, and does what is left to do. A run may therefore be killed at any moment and repeated. The
// releases are ordinary Helm releases. Those that Argo CD or Flux own are never written.
//
// It connects only to API servers. To ask the hub, it runs chancery in one of the hub's pods.
package installer

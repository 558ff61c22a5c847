// Package chart tests charts/chancery: Helm installs it on a real API server that enforces restricted
// pod security, and the lab runs its pods.
package chart

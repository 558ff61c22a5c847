// Package values tests what the charts render for their values, and what Helm does with it on a real
// API server. No pod runs here; package chart runs them.
package values

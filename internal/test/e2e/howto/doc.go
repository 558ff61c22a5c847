// Package howto tests the pages of docs/platform whose commands need no Kubernetes. Each page runs against
// a chancery serve on a directory, with a real Envoy. Package tour says how a page is read.
package howto

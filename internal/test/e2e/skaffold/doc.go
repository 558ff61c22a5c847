// Package skaffold tests skaffold.yaml with the real skaffold, on three clusters of the lab. Skaffold takes long
// to build, so the test has the build tag soak; make test-skaffold runs it.
package skaffold

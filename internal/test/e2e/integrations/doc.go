// Package integrations runs the pages about cert-manager, external-dns and Argo Rollouts, with the chart in a lab.
//
// Neither Debian nor conda-forge has these programs. In their place, the tests read and write the objects that they do.
// The tests have the build tag soak; make test-integrations runs them.
package integrations

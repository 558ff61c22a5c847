// Package install tests chancery install, upgrade, check and uninstall on three clusters of the lab,
// and runs the tutorial.
package install

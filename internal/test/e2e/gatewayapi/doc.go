// Package gatewayapi tests Gateway API on a real API server. It has only tests.
package gatewayapi

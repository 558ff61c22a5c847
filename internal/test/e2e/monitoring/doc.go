// Package monitoring tests the chart's alert rules and dashboard with a real Prometheus.
package monitoring

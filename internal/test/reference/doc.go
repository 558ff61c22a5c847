// Package reference generates the pages of docs/reference that list commands, fields, values, findings, metrics
// and endpoints. It has only tests: each compares a page with its sources, and with -update writes it anew.
// They fail for anything that has no description.
package reference

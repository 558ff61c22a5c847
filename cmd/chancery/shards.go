package main

import (
	"fmt"
	"strconv"

	"github.com/chancery-dev/chancery/projector/envoy"
)

const shardsUsage = "number of route tables for the cleartext hosts of a Listener: auto, or a power of two up to 128; more tables make changes cheaper for Envoy and each request slightly more expensive"

// shards is a flag with a number of route tables. 0 is auto.
type shards struct{ n *int }

// Set takes "auto" or a number.
func (s *shards) Set(text string) error {
	n, err := strconv.Atoi(text)
	switch {
	case text == "auto":
		n = 0
	case err != nil || n != 1 && !envoy.ValidShards(n):
		return fmt.Errorf("want auto, or a power of two from 1 to %d", envoy.MaxShards)
	}
	*s.n = n
	return nil
}

// String returns what Set takes.
func (s *shards) String() string {
	if s.n == nil || *s.n == 0 {
		return "auto"
	}
	return strconv.Itoa(*s.n)
}

// Type names a value in help.
func (s *shards) Type() string { return "number" }

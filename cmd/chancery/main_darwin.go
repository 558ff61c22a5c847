package main

// protectMemory does nothing: it is for pods.
func protectMemory() {}

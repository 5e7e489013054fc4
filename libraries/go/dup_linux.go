package pbft

import "syscall"

// Linux on arm64 has no Dup2.
func dup2(from, to int) error { return syscall.Dup3(from, to, 0) }

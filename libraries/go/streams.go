//go:build unix

package pbft

import (
	"os"
	"syscall"
)

// takeStreams moves the dialogue to descriptors of its own. Replacing os.Stdout would not suffice, because a logger keeps the file
// that it was given, and C code and subprocesses use the descriptor.
func takeStreams() (input, output *os.File, err error) {
	empty, err := os.Open(os.DevNull)
	if err != nil {
		return nil, nil, err
	}
	defer empty.Close()
	in, err := replace(syscall.Stdin, int(empty.Fd()))
	if err != nil {
		return nil, nil, err
	}
	out, err := replace(syscall.Stdout, syscall.Stderr)
	if err != nil {
		return nil, nil, err
	}
	// A pipe then waits in Go's poller. During a blocking read, the runtime's monitor thread would wake about 50 times whenever the
	// input pauses.
	var info syscall.Stat_t
	if syscall.Fstat(in, &info) == nil && info.Mode&syscall.S_IFMT == syscall.S_IFIFO {
		_ = syscall.SetNonblock(in, true)
	}
	return os.NewFile(uintptr(in), "input"), os.NewFile(uintptr(out), "output"), nil
}

// replace points a descriptor at another's file, and returns a copy of the original that no subprocess inherits.
func replace(descriptor, other int) (int, error) {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	original, err := syscall.Dup(descriptor)
	if err != nil {
		return 0, err
	}
	syscall.CloseOnExec(original)
	return original, dup2(other, descriptor)
}

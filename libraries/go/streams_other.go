//go:build !unix

package pbft

import (
	"errors"
	"os"
)

// takeStreams fails, because no replica runs on this system. A Tester works all the same.
func takeStreams() (input, output *os.File, err error) {
	return nil, nil, errors.New("pbft.Serve needs a Unix system")
}

package pbft

import (
	"crypto/sha256"
	"encoding/hex"
	"io"
	"os"
)

// buildDigest identifies the executable, so that operators can compare their copies.
// Builds from the same source are equal only with the same version of Go, the same platform and -trimpath.
func buildDigest() (string, error) {
	path, err := os.Executable()
	if err != nil {
		return "", err
	}
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer file.Close()
	digest := sha256.New()
	if _, err := io.Copy(digest, file); err != nil {
		return "", err
	}
	return hex.EncodeToString(digest.Sum(nil)[:16]), nil
}

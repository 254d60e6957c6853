package ec2s

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// AccountID returns the twelve digits by which clients know a project. Two projects can have the same,
// so nothing is authorized by them.
func AccountID(project structs.ProjectID) string {
	sum := sha256.Sum256([]byte(project))
	return fmt.Sprintf("%012d", binary.BigEndian.Uint64(sum[:])%1e12)
}

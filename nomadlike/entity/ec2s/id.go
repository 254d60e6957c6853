package ec2s

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"
)

// ShortID returns the id of a resource from its UUID, or "" for none. A router has the prefix vpc, a port eni,
// a security group sg, and an IPv4 subnet subnet.
func ShortID[S ~string](prefix string, uuid S) string {
	if digits := strings.ToLower(strings.ReplaceAll(string(uuid), "-", "")); digits != "" {
		return prefix + "-" + digits[:min(len(digits), 17)]
	}
	return ""
}

// DerivedUUID returns a UUID that depends on the parts alone, for something without a record of its own.
func DerivedUUID(parts ...string) string {
	sum := sha256.Sum256([]byte(strings.Join(parts, "/")))
	sum[6], sum[8] = sum[6]&0x0f|0x80, sum[8]&0x3f|0x80
	b := hex.EncodeToString(sum[:16])
	return b[:8] + "-" + b[8:12] + "-" + b[12:16] + "-" + b[16:20] + "-" + b[20:]
}

// InstanceID formats an instance's Num as its EC2 id, such as i-0000002a.
func InstanceID(num int64) string { return fmt.Sprintf("i-%08x", num) }

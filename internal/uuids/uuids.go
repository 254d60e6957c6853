// Package uuids adds to the standard package uuid: ids that follow from a name, and the forms of ids
// that the APIs accept.
package uuids

import (
	"crypto/sha1"
	"strings"
	"uuid"
)

// These are the standard namespaces of RFC 9562. Pass one of them to Derive.
var (
	DNS = uuid.MustParse("6ba7b810-9dad-11d1-80b4-00c04fd430c8")
	URL = uuid.MustParse("6ba7b811-9dad-11d1-80b4-00c04fd430c8")
	OID = uuid.MustParse("6ba7b812-9dad-11d1-80b4-00c04fd430c8")
)

// Derive returns the UUID of version 5 for a name. Its results are stored, so they must never change.
func Derive(namespace uuid.UUID, name string) string {
	sum := sha1.Sum(append(namespace[:], name...))
	id := uuid.UUID(sum[:16])
	id[6] = id[6]&0x0f | 0x50 // the version
	id[8] = id[8]&0x3f | 0x80 // the variant
	return id.String()
}

// Valid reports whether uuid.Parse accepts s. The prefix urn:uuid: may have any letter case.
func Valid(s string) bool {
	_, err := uuid.Parse(withoutURN(s))
	return err == nil
}

// Parse accepts the same forms as Valid, and also any other two bytes in place of braces, such as
// quotes. So pass on its result, not s.
func Parse(s string) (uuid.UUID, error) {
	if len(s) == length+2 {
		s = s[1 : length+1]
	}
	return uuid.Parse(withoutURN(s))
}

// length is the length of a UUID with dashes.
const length = 36

func withoutURN(s string) string {
	const prefix = "urn:uuid:"
	if len(s) == len(prefix)+length && strings.EqualFold(s[:len(prefix)], prefix) {
		return s[len(prefix):]
	}
	return s
}

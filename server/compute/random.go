package compute

import (
	"crypto/rand"
	"encoding/binary"
	"strings"
)

const (
	reservationLetters = "abcdefghijklmnopqrstuvwxyz0123456789"
	// The classes of a password's characters are Nova's, without those that look alike.
	digits, capitals, smallLetters = "23456789", "ABCDEFGHJKLMNPQRSTUVWXYZ", "abcdefghijkmnopqrstuvwxyz"

	passwordLength = 12
)

// RandomPassword returns a password for the administrator of a guest. It has a character of each
// class, which Windows demands.
func RandomPassword() string {
	for {
		p := randomText(digits+capitals+smallLetters, passwordLength)
		if strings.ContainsAny(p, digits) && strings.ContainsAny(p, capitals) && strings.ContainsAny(p, smallLetters) {
			return p
		}
	}
}

func randomText(letters string, n int) string {
	b, random := make([]byte, n), make([]byte, 8*n)
	_, _ = rand.Read(random) // it never fails
	for i := range b {
		b[i] = letters[binary.BigEndian.Uint64(random[8*i:])%uint64(len(letters))] // the bias is below 2^-57
	}
	return string(b)
}

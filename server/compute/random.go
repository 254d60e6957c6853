package compute

import (
	"crypto/rand"
	"math/big"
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
	b := make([]byte, n)
	for i := range b {
		k, err := rand.Int(rand.Reader, big.NewInt(int64(len(letters))))
		if err != nil {
			panic(err) // crypto/rand does not fail
		}
		b[i] = letters[k.Int64()]
	}
	return string(b)
}

package nomadlike

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// SecretKey encrypts short secrets. Hosts decrypt the passwords in operations that were stored before
// fsm.FormatTrust with it, using the configured gossip key. An empty key works too, but anybody can then
// decrypt.
type SecretKey []byte

// Seal encrypts a secret for one operation. It returns nil for "". It must not be called by the
// state machine.
func (k SecretKey) Seal(op structs.OperationID, secret string) []byte {
	if secret == "" {
		return nil
	}
	return k.cipher(op).Seal(nil, nil, []byte(secret), nil)
}

// Open decrypts the result of Seal. Another key or operation is KindInvalid.
func (k SecretKey) Open(op structs.OperationID, sealed []byte) (string, error) {
	if len(sealed) == 0 {
		return "", nil
	}
	secret, err := k.cipher(op).Open(nil, nil, sealed, nil)
	if err != nil {
		return "", structs.Errorf(structs.KindInvalid,
			"cannot decrypt the password of operation %s (want the gossip key with which it began)", op)
	}
	return string(secret), nil
}

// cipher returns AES-256-GCM with a key of the operation's own.
func (k SecretKey) cipher(op structs.OperationID) cipher.AEAD {
	mac := hmac.New(sha256.New, k)
	mac.Write([]byte("kilonova operation secret " + op))
	block, _ := aes.NewCipher(mac.Sum(nil))        // fails only for other key sizes
	aead, _ := cipher.NewGCMWithRandomNonce(block) // fails only for other ciphers
	return aead
}

package identity

import (
	"cmp"
	"context"
	"crypto/sha512"
	"encoding/base64"
	"errors"
	"runtime"
	"sync"

	"golang.org/x/crypto/bcrypt"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const (
	// MaxPassword is the length of the longest password in bytes, Keystone's max_password_length.
	MaxPassword = 4096
	// bcryptBytes is how many bytes of a password bcrypt uses. Longer passwords are hashed with
	// SHA-384 first, so that no part of them is ignored.
	bcryptBytes = 72
)

// Passwords hashes and compares passwords. It limits how many are hashed at the same time, so that
// many logins cannot starve the scheduler. Safe for concurrent use.
type Passwords struct {
	// Observe, if set before the first use, is called with the bcrypt cost of every comparison.
	Observe func(cost int)

	queue   passwordQueue
	cost    int
	dummies sync.Map // cost to func() []byte
}

// NewPasswords returns a Passwords that hashes with a bcrypt cost (0: bcrypt.DefaultCost), at most
// atOnce passwords at the same time (0: half the processors, at least one), with at most queue
// callers waiting (0: 128 for each that hashes).
func NewPasswords(cost, atOnce, queue int) *Passwords {
	atOnce = cmp.Or(atOnce, max(1, runtime.GOMAXPROCS(0)/2))
	return &Passwords{queue: passwordQueue{free: atOnce, limit: cmp.Or(queue, 128*atOnce)},
		cost: cmp.Or(cost, bcrypt.DefaultCost)}
}

// ErrBusy is returned if too many callers wait to hash a password, or if a caller's context ends
// while it waits.
var ErrBusy = structs.Errorf(structs.KindBusy,
	"Too many passwords are being checked at once; try again in a second.")

// acquire waits until a password may be hashed. Call the returned function after that.
func (p *Passwords) acquire(ctx context.Context) (release func(), err error) {
	if ctx.Err() != nil || !p.queue.acquire(ctx) {
		return nil, ErrBusy
	}
	return p.queue.release, nil
}

// Hash hashes a password. Its errors never contain the password.
func (p *Passwords) Hash(ctx context.Context, password string) ([]byte, error) {
	release, err := p.acquire(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	return HashPassword(password, p.cost)
}

// HashPassword hashes a password with a bcrypt cost; 0 is bcrypt.DefaultCost. Its errors never
// contain the password.
func HashPassword(password string, cost int) ([]byte, error) {
	if len(password) > MaxPassword {
		return nil, structs.Errorf(structs.KindInvalid,
			"The password length must be less than or equal to %d. The server could not comply with the request "+
				"because the password is invalid.", MaxPassword)
	}
	h, err := bcrypt.GenerateFromPassword(digest(password), cmp.Or(cost, bcrypt.DefaultCost))
	if err != nil {
		return nil, structs.Errorf(structs.KindInvalid, "the password cannot be hashed: %w", err)
	}
	return h, nil
}

// digest returns the bytes that bcrypt hashes: the password itself, or a digest of a password that
// is too long for bcrypt.
func digest(password string) []byte {
	if len(password) <= bcryptBytes {
		return []byte(password)
	}
	sum := sha512.Sum384([]byte(password)) // 64 characters of base64
	return []byte(base64.RawStdEncoding.EncodeToString(sum[:]))
}

// Matches reports whether a password has the hash. Without a hash it returns false after the work
// of a comparison with the bcrypt cost usual (0: the cost of new hashes).
func (p *Passwords) Matches(ctx context.Context, hash []byte, password string, usual int) (bool, error) {
	release, err := p.acquire(ctx)
	if err != nil {
		return false, err
	}
	defer release()
	known := len(hash) > 0
	if !known {
		hash = p.dummy(cmp.Or(usual, p.cost))
	}
	if p.Observe != nil {
		p.Observe(HashCost(hash))
	}
	err = bcrypt.CompareHashAndPassword(hash, digest(password))
	if err != nil && !errors.Is(err, bcrypt.ErrMismatchedHashAndPassword) && known {
		return false, structs.Errorf(structs.KindInternal, "a stored password hash is damaged")
	}
	matches := err == nil && known && len(password) <= MaxPassword
	if matches {
		p.queue.remember(ctx)
	}
	return matches, nil
}

// dummy returns a hash to compare with if a user has none. It is created once for each cost.
func (p *Passwords) dummy(cost int) []byte {
	f, _ := p.dummies.LoadOrStore(cost, sync.OnceValue(func() []byte {
		h, err := HashPassword("no password is checked against this", cost)
		if err != nil {
			panic("identity: " + err.Error()) // the configuration validates the cost
		}
		return h
	}))
	return f.(func() []byte)()
}

// HashCost returns the bcrypt cost of a hash, or 0 if it is not a bcrypt hash.
func HashCost(hash []byte) int {
	c, err := bcrypt.Cost(hash)
	if err != nil {
		return 0
	}
	return c
}

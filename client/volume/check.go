package volume

import (
	"errors"
	"syscall"

	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

var validID = lazyregexp.New(`^[0-9A-Za-z][0-9A-Za-z_-]{0,63}$`)

// CheckID returns KindInvalid unless the id of a volume or snapshot is safe as the name of a file, an
// export or an argument. Valid ids have no dots.
func CheckID[ID ~string](id ID) error {
	if !validID.MatchString(string(id)) {
		return structs.Errorf(structs.KindInvalid, "invalid id %q (want letters, digits and dashes)", id)
	}
	return nil
}

// Classify gives an error of a store a kind, unless it has one.
func Classify(err error) error {
	switch {
	case err == nil || structs.KindOf(err) != structs.KindInternal:
		return err
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return structs.Errorf(structs.KindNoCapacity, "%w", err)
	}
	return structs.Errorf(structs.KindUnavailable, "%w", err)
}

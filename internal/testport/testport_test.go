package testport

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNoAddressIsGivenTwice(t *testing.T) {
	t.Parallel()
	const many = 300 // random ports would almost surely repeat
	given := map[string]bool{}
	for range many {
		given[Reserve(t)] = true
	}
	require.Len(t, given, many)
}

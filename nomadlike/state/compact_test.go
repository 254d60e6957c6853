package state

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func compact(key string) string { return string(appendCompact(nil, key)) }

func TestCompactKeepsTheOrder(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 1))
	// Keys next to these have the same nearest UUID in many ways.
	bases := []string{strings.ReplaceAll(uuidForm, "x", "0"), strings.ReplaceAll(uuidForm, "x", "f"),
		"a0099fff-ffff-ffff-ffff-ffffffffffff", "a009a000-0000-0000-0000-000000000000"}
	const characters = "\x00,-./019:A`aefgx\xff"
	random := func() string {
		key := []byte(bases[rng.IntN(len(bases))] + "\x00a")
		for range rng.IntN(3) {
			key[rng.IntN(len(key))] = characters[rng.IntN(len(characters))]
		}
		return string(key[:min(len(key), rng.IntN(2*len(key)))])
	}
	for range 200_000 {
		if a, b := random(), random(); strings.Compare(a, b) != strings.Compare(compact(a), compact(b)) {
			t.Fatalf("%q and %q are in another order", a, b)
		}
	}
	require.Len(t, compact(bases[2]), 17)
}

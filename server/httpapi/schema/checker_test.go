package schema

import (
	"encoding/json"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

func pick[T any](rng *rand.Rand, from ...T) T { return from[rng.IntN(len(from))] }

func randomNumber(rng *rand.Rand) json.Number {
	return pick[json.Number](rng, "-1", "-0", "0", "1", "2", "1.0", "1.5", "1e0", "9223372036854775807",
		"9223372036854775808", "-9223372036854775809")
}

// randomValue draws from few values, so that they often meet the bounds of randomSchema.
func randomValue(rng *rand.Rand, depth int) any {
	if depth == 0 || rng.IntN(2) == 0 {
		return pick[any](rng, nil, true, false, "", "a", "ä", "ab", "1", "3", "10.0.0.1", []any{}, map[string]any{},
			randomNumber(rng), randomNumber(rng), randomNumber(rng))
	}
	first, second := randomValue(rng, depth-1), randomValue(rng, depth-1)
	return pick[any](rng, []any{first}, []any{first, second}, map[string]any{"a": first},
		map[string]any{"a": first, "b": second}, map[string]any{"c": first})
}

func randomSchema(rng *rand.Rand, depth int) any {
	if depth == 0 {
		return pick[any](rng, true, false, map[string]any{})
	}
	first, second := randomSchema(rng, depth-1), randomSchema(rng, depth-1)
	types := pick[any](rng, "null", "boolean", "string", "integer", "number", "array", "object",
		[]any{"integer", "string"})
	keywords := [][2]any{
		{"type", types}, {"enum", []any{randomValue(rng, 1), "other"}}, {"format", pick(rng, "ipv4", "name")},
		{"minimum", randomNumber(rng)}, {"maximum", randomNumber(rng)},
		{"minLength", rng.IntN(3)}, {"maxLength", rng.IntN(3)}, {"pattern", "^a"},
		{"items", pick[any](rng, first, []any{first})}, {"maxItems", 1},
		{"properties", map[string]any{"a": first, "b": second}}, {"required", []any{"a"}},
		{"additionalProperties", pick[any](rng, false, true, first)},
		{"patternProperties", map[string]any{"^c": first}},
		{"oneOf", []any{first, second}}, {"not", first},
	}
	node := map[string]any{}
	for range 1 + rng.IntN(3) {
		keyword := pick(rng, keywords...)
		node[keyword[0].(string)] = keyword[1]
	}
	return node
}

func TestCheckerAgreesWithLibrary(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 1))
	for range 2000 {
		v, err := Must(randomSchema(rng, 3)).at(0, useBody)
		require.NoError(t, err)
		for range 100 {
			value := randomValue(rng, 2)
			require.Equal(t, v.schema.Validate(value) == nil, v.checker.accepts(value), "%#v for %v", value, v.doc)
		}
	}
}

package schema

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFields(t *testing.T) {
	t.Parallel()
	s := Must(`{"type": "object", "x-required": {"size": {"min": 5}}, "properties": {
		"size": {"type": ["integer", "string"], "minimum": 1},
		"old": {"x-max": 7, "anyOf": [{"enum": ["a", 1]}, {"type": "null"}]},
		"tags": {"x-min": 8, "type": "array", "items": {"type": "string", "maxLength": 60}}}}`)
	require.Equal(t, []Field{
		{"old", 1, 7, false, "`\"a\"`, `1`; or null"},
		{"size", 1, 4, false, "integer or string, at least 1"},
		{"size", 5, 0, true, "integer or string, at least 1"},
		{"tags", 8, 0, false, "array"},
		{"tags[]", 8, 0, false, "string, length at most 60"},
	}, s.Fields(1, 0))
	require.Len(t, s.Fields(2, 4), 2)
}

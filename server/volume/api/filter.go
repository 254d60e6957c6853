package api

import (
	"encoding/json"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/schema"
	"github.com/kilonova-cloud/kilonova/server/internal/oslo"
)

// matcher returns the test of a column's values for the text of a filter. sample is any value of
// the column. partial finds parts of strings.
func matcher(r *httpapi.Request, key string, sample any, want string, partial bool) (func(any) bool, error) {
	invalid := func(accepted string) error {
		return httpapi.BadRequest("Invalid input received: Invalid filter %s=%s (want %s).", key, want, accepted)
	}
	switch sample.(type) {
	case int64:
		n, err := strconv.ParseInt(want, 10, 64)
		if err != nil {
			return nil, invalid("an integer")
		}
		return func(v any) bool { return v == n }, nil
	case bool:
		b, ok := oslo.ParseBool(want)
		if !ok && r.Version >= 2 {
			return nil, invalid("true or false")
		}
		return func(v any) bool { return v == (b || !ok) }, nil
	case structs.Time:
		match := timeMatcher(want)
		if match == nil {
			return nil, invalid("gt, gte, eq, neq, lt or lte and a time, such as gt:2026-01-31T12:00:00")
		}
		return match, nil
	case map[string]string:
		pairs, err := parseDict(want)
		if err != nil {
			return nil, invalid(`a dictionary of strings, such as {"key": "value"}`)
		}
		return func(v any) bool { return hasPairs(v.(map[string]string), pairs) }, nil
	}
	return func(v any) bool { return v == want || partial && strings.Contains(v.(string), want) }, nil
}

// timeOperators have the results of a comparison that each operator accepts.
var timeOperators = map[string][]int{"gt": {1}, "gte": {0, 1}, "eq": {0}, "neq": {-1, 1}, "lt": {-1}, "lte": {-1, 0}}

// timeMatcher returns the test for conditions such as "gt:2026-01-01,lt:2026-02-01", or nil if they
// are invalid. A time without an operator must be equal.
func timeMatcher(conditions string) func(any) bool {
	var times []time.Time
	var accepted [][]int
	for condition := range strings.SplitSeq(conditions, ",") {
		operator, text, _ := strings.Cut(condition, ":")
		if timeOperators[operator] == nil {
			operator, text = "eq", condition
		}
		t, err := schema.ParseTime(text)
		if err != nil {
			return nil
		}
		times, accepted = append(times, t), append(accepted, timeOperators[operator])
	}
	return func(v any) bool {
		shown := v.(structs.Time).Time().Truncate(time.Microsecond)
		for i, t := range times {
			if !slices.Contains(accepted[i], shown.Compare(t)) {
				return false
			}
		}
		return true
	}
}

var stringLiteral = regexp.MustCompile(`u?('(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*")`)

// parseDict reads a dictionary of strings in JSON, or as Python prints it: {'key': 'value'}.
func parseDict(text string) (pairs map[string]string, err error) {
	text = stringLiteral.ReplaceAllStringFunc(text, func(literal string) string {
		if literal = strings.TrimPrefix(literal, "u"); literal[0] == '"' {
			return literal
		}
		return `"` + strings.NewReplacer(`\\`, `\\`, `\'`, `'`, `"`, `\"`).Replace(literal[1:len(literal)-1]) + `"`
	})
	err = json.Unmarshal([]byte(text), &pairs)
	return pairs, err
}

func hasPairs(m, pairs map[string]string) bool {
	for key, want := range pairs {
		if value, ok := m[key]; !ok || value != want {
			return false
		}
	}
	return true
}

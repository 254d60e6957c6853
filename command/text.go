package command

import (
	"fmt"
	"strings"
	"time"
)

func compareText(a, b string) int { return strings.Compare(a, b) }

func pick[T any](yes bool, a, b T) T {
	if yes {
		return a
	}
	return b
}

func yesNo(yes bool) string { return pick(yes, "yes", "no") }

// shortID returns the beginning of a UUID, for tables.
func shortID(id string) string {
	short, _, _ := strings.Cut(id, "-")
	return short
}

// moment formats a time, and the zero time as "".
func moment(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format("2006-01-02 15:04:05Z")
}

// span formats a duration, rounded.
func span(d time.Duration) string {
	if d < time.Minute {
		return d.Round(100 * time.Millisecond).String()
	}
	return d.Round(time.Second).String()
}

// keyValues is a flag for KEY=VALUE that can be repeated.
type keyValues map[string]string

func (k keyValues) String() string { return "" }

// Set adds one pair.
func (k keyValues) Set(text string) error {
	key, value, ok := strings.Cut(text, "=")
	if !ok || key == "" {
		return fmt.Errorf("invalid pair %q (want KEY=VALUE)", text)
	}
	k[key] = value
	return nil
}

// number formats a count, and 0 as "".
func number(n int) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprint(n)
}

func joined(list []string) string { return strings.Join(list, ", ") }

// texts is a flag that can be given several times.
type texts []string

func (t *texts) String() string { return "" }

// Set adds one value.
func (t *texts) Set(text string) error {
	*t = append(*t, text)
	return nil
}

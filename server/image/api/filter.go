package api

import (
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/image"
)

// test reports whether an image matches one query parameter.
type test func(*images.Image) bool

// filter has the tests that an image has to pass to be listed.
type filter []test

func (f filter) match(i *images.Image) bool {
	for _, t := range f {
		if !t(i) {
			return false
		}
	}
	return true
}

// notFilters are the query parameters that are not filters.
var notFilters = []string{"limit", "marker", "sort", "sort_key", "sort_dir", "member_status", "deleted"}

// newFilter returns the filter that a query asks for. A parameter is the name of an attribute or of
// a property.
func newFilter(t *httpapi.Token, q url.Values) (filter, error) {
	var f filter
	if status := q.Get("member_status"); q.Has("member_status") &&
		!slices.Contains([]string{"pending", "accepted", "rejected", "all"}, status) {
		return nil, httpapi.BadRequest("Invalid status: %s", status)
	}
	scope, err := visibilityFilter(t, q.Get("visibility"))
	if err != nil {
		return nil, err
	}
	f = append(f, scope)
	if !q.Has("os_hidden") {
		f = append(f, func(i *images.Image) bool { return !i.Hidden })
	}
	for key, values := range q {
		if key == "visibility" || slices.Contains(notFilters, key) {
			continue
		}
		if key != "tag" {
			values = values[len(values)-1:]
		}
		for _, v := range values {
			one, err := newTest(key, v)
			if err != nil {
				return nil, err
			}
			f = append(f, one)
		}
	}
	return f, nil
}

// visibilityFilter returns the test for a visibility. Without one it omits the community images of
// other projects.
func visibilityFilter(t *httpapi.Token, want string) (test, error) {
	switch want {
	case "":
		return func(i *images.Image) bool { return image.InDefaultList(t.ProjectID, i) }, nil
	case "all":
		return func(*images.Image) bool { return true }, nil
	case "community", "public", "private", "shared":
		return func(i *images.Image) bool { return i.Visibility == want }, nil
	}
	return nil, httpapi.BadRequest("Invalid visibility value: %s", want)
}

// texts are the attributes whose filters support the operators eq: and in:.
var texts = map[string]func(*images.Image) string{
	"id":               func(i *images.Image) string { return string(i.ID) },
	"name":             func(i *images.Image) string { return i.Name },
	"status":           func(i *images.Image) string { return string(i.Status) },
	"container_format": func(i *images.Image) string { return i.ContainerFormat },
	"disk_format":      func(i *images.Image) string { return i.DiskFormat },
}

// words are the attributes whose filters only compare for equality.
var words = map[string]func(*images.Image) string{
	"owner":         func(i *images.Image) string { return string(i.ProjectID) },
	"checksum":      func(i *images.Image) string { return i.MD5 },
	"os_hash_value": func(i *images.Image) string { return i.SHA512 },
	"os_hash_algo": func(i *images.Image) string {
		if i.SHA512 == "" {
			return ""
		}
		return hashAlgorithm
	},
}

// numbers are the attributes that also have the filters NAME_min and NAME_max.
var numbers = map[string]func(*images.Image) int64{
	"size":         func(i *images.Image) int64 { return i.Size },
	"virtual_size": func(i *images.Image) int64 { return i.VirtualSize },
	"min_ram":      func(i *images.Image) int64 { return i.MinMemoryMiB },
	"min_disk":     func(i *images.Image) int64 { return i.MinDiskGiB },
}

func newTest(key, value string) (test, error) {
	if get := texts[key]; get != nil {
		return textTest(get, value)
	}
	if get := words[key]; get != nil {
		return func(i *images.Image) bool { return get(i) == value }, nil
	}
	if get, bound := numbers[strings.TrimSuffix(strings.TrimSuffix(key, "_min"), "_max")], key; get != nil {
		return numberTest(get, bound, value)
	}
	switch key {
	case "created_at":
		return timeTest(key, value, func(i *images.Image) structs.Time { return i.CreatedAt })
	case "updated_at":
		return timeTest(key, value, func(i *images.Image) structs.Time { return i.UpdatedAt })
	case "protected":
		return boolTest(key, value, func(i *images.Image) bool { return i.Protected })
	case "os_hidden":
		return boolTest(key, strings.ToLower(value), func(i *images.Image) bool { return i.Hidden })
	case "tag":
		tag := strings.TrimSpace(value)
		return func(i *images.Image) bool { return slices.Contains(i.Tags, tag) }, nil
	case "changes-since":
		return nil, httpapi.BadRequest(`The "changes-since" filter is no longer available on v2.`)
	}
	return func(i *images.Image) bool {
		v, ok := i.Properties[key]
		return ok && v == value
	}, nil
}

func textTest(get func(*images.Image) string, value string) (test, error) {
	op, rest, found := strings.Cut(value, ":")
	switch {
	case !found:
		return func(i *images.Image) bool { return get(i) == value }, nil
	case op == "eq":
		return func(i *images.Image) bool { return get(i) == rest }, nil
	case op == "in":
		list, err := splitList(rest)
		if err != nil {
			return nil, err
		}
		return func(i *images.Image) bool { return slices.Contains(list, get(i)) }, nil
	}
	return nil, httpapi.BadRequest("Unable to filter by unknown operator '%s'.", op)
}

// splitList splits a list of values at commas. A value in double quotes may contain commas, \" and
// \\.
func splitList(s string) ([]string, error) {
	bad := func() ([]string, error) {
		return nil, httpapi.BadRequest("Invalid filter value '%s'. Put commas between values, and values with "+
			"commas in double quotes.", s)
	}
	var out []string
	for {
		var value string
		if rest, quoted := strings.CutPrefix(s, `"`); quoted {
			end := closingQuote(rest)
			if end < 0 {
				return bad()
			}
			value, s = strings.NewReplacer(`\"`, `"`, `\\`, `\`).Replace(rest[:end]), rest[end+1:]
			if s != "" && s[0] != ',' {
				return bad()
			}
		} else {
			end := strings.IndexByte(s, ',')
			if end < 0 {
				end = len(s)
			}
			if value, s = s[:end], s[end:]; strings.Contains(value, `"`) {
				return bad()
			}
		}
		out = append(out, value)
		if s == "" {
			return out, nil
		}
		s = s[1:]
	}
}

// closingQuote returns the index of the quote that ends a value, or -1.
func closingQuote(s string) int {
	for n := 0; n < len(s); n++ {
		switch s[n] {
		case '\\':
			n++
		case '"':
			return n
		}
	}
	return -1
}

func numberTest(get func(*images.Image) int64, key, value string) (test, error) {
	n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64)
	if err != nil {
		return nil, httpapi.BadRequest("Unable to filter on a range with a non-numeric value.")
	}
	switch {
	case strings.HasSuffix(key, "_min"):
		return func(i *images.Image) bool { return get(i) >= n }, nil
	case strings.HasSuffix(key, "_max"):
		return func(i *images.Image) bool { return get(i) <= n }, nil
	}
	return func(i *images.Image) bool { return get(i) == n }, nil
}

func boolTest(key, value string, get func(*images.Image) bool) (test, error) {
	if value != "true" && value != "false" {
		return nil, httpapi.BadRequest("Invalid value '%s' for '%s' filter. Valid values are 'true' or 'false'.", value,
			key)
	}
	return func(i *images.Image) bool { return get(i) == (value == "true") }, nil
}

// comparisons has the operators for times. They get the result of time.Compare.
var comparisons = map[string]func(int) bool{
	"gt": func(c int) bool { return c > 0 }, "gte": func(c int) bool { return c >= 0 }, "lt": func(c int) bool {
		return c < 0
	},
	"lte": func(c int) bool { return c <= 0 }, "eq": func(c int) bool { return c == 0 }, "neq": func(c int) bool {
		return c != 0
	},
}

func timeTest(key, value string, get func(*images.Image) structs.Time) (test, error) {
	op := "eq"
	at, err := parseTime(value)
	if err != nil {
		var rest string
		op, rest, _ = strings.Cut(value, ":")
		if at, err = parseTime(rest); err != nil {
			return nil, httpapi.BadRequest("Bad \"%s\" query filter format. Use ISO 8601 DateTime notation.", key)
		}
	}
	holds := comparisons[op]
	if holds == nil {
		return nil, httpapi.BadRequest("Unable to filter by unknown operator '%s'.", op)
	}
	return func(i *images.Image) bool { return holds(seconds(get(i)).Compare(at)) }, nil
}

// parseTime parses an ISO 8601 date with an optional time. Without a zone it is in UTC.
func parseTime(s string) (time.Time, error) {
	var t time.Time
	var err error
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05", "2006-01-02 15:04:05", "2006-01-02T15:04",
		"2006-01-02"} {
		if t, err = time.Parse(layout, s); err == nil {
			return t, nil
		}
	}
	return t, err
}

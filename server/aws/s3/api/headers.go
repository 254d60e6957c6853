package api

import (
	"cmp"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/server/aws"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
)

// storedHeaders are kept with an object, beside the user's own. A parameter with "response-" overrides each.
var storedHeaders = []string{"cache-control", "content-disposition", "content-encoding", "content-language",
	"content-type", "expires"}

func validHeader(name string, values ...string) bool {
	return httpguts.ValidHeaderFieldName(name) &&
		!slices.ContainsFunc(values, func(v string) bool { return !httpguts.ValidHeaderFieldValue(v) })
}

// target returns the object that the request writes.
func (c *call) target() (t s3.Target, err error) {
	t.Path = c.Path
	t.Encrypted = c.wantsEncryption()
	t.HandOver = c.header.Get("X-Amz-Acl") == handOver
	for name, values := range c.header { // order-free: they are sorted
		name, value := strings.ToLower(name), strings.Join(values, ",")
		if name == "content-encoding" {
			value = strings.TrimSpace(strings.Join(slices.DeleteFunc(strings.Split(value, ","), func(e string) bool {
				return strings.TrimSpace(e) == chunkedEncoding
			}), ","))
		}
		if strings.HasPrefix(name, s3.MetaPrefix) || value != "" && slices.Contains(storedHeaders, name) {
			t.Headers = append(t.Headers, objects.Pair{Key: name, Value: value})
		}
	}
	slices.SortFunc(t.Headers, byKey)
	tags, err := url.ParseQuery(c.header.Get("X-Amz-Tagging"))
	if err != nil {
		return t, badArgument("Invalid x-amz-tagging (want the form of a URL's query).")
	}
	for _, key := range slices.Sorted(maps.Keys(tags)) {
		for _, value := range tags[key] {
			t.Tags = append(t.Tags, objects.Pair{Key: key, Value: value})
		}
	}
	t.Grants, t.HasACL, err = c.grantsInHeaders()
	if err != nil {
		return t, err
	}
	t.If, err = c.condition()
	return t, err
}

func byKey(a, b objects.Pair) int { return cmp.Compare(a.Key, b.Key) }

// etags returns the tags in a conditional header, without quotes.
func etags(values ...string) (tags []string) {
	for tag := range strings.SplitSeq(strings.Join(values, ","), ",") {
		if tag = strings.TrimSpace(tag); tag != "" {
			tags = append(tags, strings.Trim(tag, `"`))
		}
	}
	return tags
}

// writeConditions are the headers that make a write conditional.
var writeConditions = []string{"If-Match", "If-None-Match", "If-Unmodified-Since"}

// condition returns that of a write. An empty header is refused, because the client expects a condition.
func (c *call) condition() (objects.Condition, error) {
	none, match := c.header.Values("If-None-Match"), c.header.Values("If-Match")
	switch {
	case none != nil && etags(none...) == nil:
		return objects.Condition{}, badArgument("Invalid If-None-Match (want *).")
	case none != nil && (strings.Join(none, ",") != "*" || c.Method == http.MethodDelete) ||
		c.header.Values("If-Unmodified-Since") != nil:
		return objects.Condition{}, notImplemented("A write can have If-Match, or If-None-Match with *.")
	case match != nil && (len(strings.Join(match, ",")) > maxLine || etags(match...) == nil):
		return objects.Condition{}, badArgument("Invalid If-Match (want ETags in at most %d bytes).", maxLine)
	}
	return objects.Condition{Absent: none != nil, ETags: etags(match...)}, nil
}

var errNotModified = aws.Errorf(http.StatusNotModified, "NotModified", "Not Modified")

// checkConditions evaluates the four conditions of a read, whose names begin with prefix (RFC 9110, 13.2.2).
func (c *call) checkConditions(prefix string, o s3.Object) error {
	tags := func(name string) (given, match bool) {
		all := etags(c.header.Values(prefix + name)...)
		return all != nil, slices.Contains(all, "*") || slices.Contains(all, o.ETag) ||
			name == "If-None-Match" && slices.Contains(all, `W/"`+o.ETag)
	}
	since := func(name string) (given, modified bool) {
		t, err := http.ParseTime(c.header.Get(prefix + name))
		return err == nil, o.Modified.Time().Truncate(time.Second).After(t)
	}
	hasTag, match := tags("If-Match")
	if hasDate, modified := since("If-Unmodified-Since"); hasTag && !match || !hasTag && hasDate && modified {
		return objects.ErrPrecondition
	}
	hasTag, match = tags("If-None-Match")
	if hasDate, modified := since("If-Modified-Since"); match || !hasTag && hasDate && !modified {
		return errNotModified
	}
	return nil
}

// parseRange reads one range of bytes. A number that is left out is -1.
func parseRange(text string) (first, last int64, ok bool) {
	spec, inBytes := strings.CutPrefix(text, "bytes=")
	from, to, dash := strings.Cut(spec, "-")
	ok = inBytes && dash && spec != "-"
	bound := func(digits string) int64 {
		if digits == "" {
			return -1
		}
		n, err := strconv.ParseUint(digits, 10, 63)
		ok = ok && err == nil
		return int64(n)
	}
	first, last = bound(from), bound(to)
	return first, last, ok && (last < 0 || first <= last)
}

func httpTime(t time.Time) string { return t.UTC().Format(http.TimeFormat) }

func setChecksum(h http.Header, sum objects.Checksum) {
	if sum.Value != "" {
		h.Set(checksumPrefix+sum.Algorithm, sum.Value)
	}
}

// describeStorage sets the headers that the answers to reads and writes of an object share.
func (c *call) describeStorage(o s3.Object) {
	c.setVersion(o.Version())
	c.setEncryption(o.Encrypted)
	if at, rule := o.Expires(); !at.IsZero() {
		c.Writer.Header().Set("X-Amz-Expiration", `expiry-date="`+httpTime(at)+`", rule-id="`+url.PathEscape(rule)+`"`)
	}
}

package s3

import (
	"net/netip"
	"regexp"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
)

// The limits of S3.
const (
	MaxSize     = 5 << 30 // of the data of one request
	MinPartSize = 5 << 20 // of each part but the last
	MaxParts    = 10_000
	MaxPage     = 1000 // entries of a list, and keys in one deletion
	// UploadLife is the time after which an unfinished upload is aborted.
	UploadLife = 7 * 24 * time.Hour
	// MetaPrefix begins the names of the user's own headers.
	MetaPrefix = "x-amz-meta-"

	maxKey        = 1024
	maxHeaders    = 2 << 10 // bytes of the user's headers, and of the others
	maxObjectTags = 10
	maxBucketTags = 50
	maxGrants     = 20
)

var bucketName = lazyregexp.New(`^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$`)

// reservedName matches what AWS's clients take for something other than a bucket.
var reservedName = regexp.MustCompile(`\.\.|^(xn--|sthree-|amzn-s3-demo-)|(-s3alias|--ol-s3|\.mrap|--x-s3|--table-s3)$`)

func checkName(name string) error {
	if _, err := netip.ParseAddr(name); err == nil || !bucketName.MatchString(name) || reservedName.MatchString(name) {
		return invalid("InvalidBucketName", "Invalid bucket name %q (want 3 to 63 lower-case letters, digits, dots "+
			"and dashes, with a letter or digit at both ends, and no IP address or name that AWS reserves).", name)
	}
	return nil
}

func checkKey(key string) error {
	switch {
	case len(key) > maxKey:
		return invalid("KeyTooLongError", "A key can have %d bytes.", maxKey)
	case key == "" || !utf8.ValidString(key) || strings.ContainsRune(key, 0):
		return invalid("InvalidArgument", "Invalid key %q (want UTF-8 without zero bytes).", key)
	}
	return nil
}

func checkTags(tags []objects.Pair, most int) error {
	if len(tags) > most {
		return invalid("InvalidTag", "There can be %d tags.", most)
	}
	seen := map[string]bool{}
	for _, t := range tags {
		switch {
		case t.Key == "" || utf8.RuneCountInString(t.Key) > 128 || strings.HasPrefix(t.Key, "aws:") ||
			utf8.RuneCountInString(t.Value) > 256 || !utf8.ValidString(t.Key) || !utf8.ValidString(t.Value):
			return invalid("InvalidTag", "Invalid tag %q (want a key of 1 to 128 characters that does not begin with "+
				"aws:, and a value of at most 256).", t.Key)
		case seen[t.Key]:
			return invalid("InvalidTag", "Cannot provide multiple Tags with the same key")
		}
		seen[t.Key] = true
	}
	return nil
}

func checkHeaders(headers []objects.Pair) error {
	var own, others int
	for _, h := range headers {
		if name, ok := strings.CutPrefix(h.Key, MetaPrefix); ok {
			own += len(name) + len(h.Value)
		} else {
			others += len(h.Value)
		}
	}
	if max(own, others) > maxHeaders {
		return invalid("MetadataTooLarge", "An object can have %d bytes of metadata, and as many of other headers.",
			maxHeaders)
	}
	return nil
}

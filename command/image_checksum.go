package command

import (
	"context"
	"crypto/md5"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"path"
	"regexp"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// checksum compares the data that is written to it with an expected sum.
type checksum struct {
	hash.Hash
	name string // of the algorithm
	want string // lower-case hex
}

// algorithms has the hash functions by the number of their digits.
var algorithms = map[int]struct {
	name string
	make func() hash.Hash
}{32: {"MD5", md5.New}, 40: {"SHA-1", sha1.New}, 64: {"SHA-256", sha256.New}, 128: {"SHA-512", sha512.New}}

// newChecksum returns nil if digits are no sum, or none of the algorithm. That may be empty.
func newChecksum(algorithm, digits string) *checksum {
	a, known := algorithms[len(digits)]
	plain := strings.NewReplacer("2-", "", "-", "").Replace // OpenSSL writes SHA2-256
	if _, err := hex.DecodeString(digits); err != nil || !known ||
		algorithm != "" && !strings.EqualFold(plain(algorithm), plain(a.name)) {
		return nil
	}
	return &checksum{a.make(), a.name, strings.ToLower(digits)}
}

func (c *checksum) verify(source string) error {
	if got := hex.EncodeToString(c.Sum(nil)); got != c.want {
		return fmt.Errorf("%s has the %s %s (want %s): it is damaged, or is not the file of that checksum", source,
			c.name, got, c.want)
	}
	return nil
}

// The forms of a line with a checksum: that of sha256sum, where the algorithm before the sum and the
// file after it are optional, and that of BSD and OpenSSL.
var (
	sumFirst  = regexp.MustCompile(`^(?:([\w-]+)[:=] *)?([[:xdigit:]]+)(?:\s+\*?(.+))?$`)
	fileFirst = regexp.MustCompile(`^([\w-]+) ?\((.+)\) ?= ?([[:xdigit:]]+)$`)
)

// parseChecksum returns the sum in a line, or nil, and the name of its file, or "".
func parseChecksum(line string) (sum *checksum, fileName string) {
	line = strings.Trim(line, "\ufeff \t\r\n")
	if m := sumFirst.FindStringSubmatch(line); m != nil {
		sum, fileName = newChecksum(m[1], m[2]), m[3]
	} else if m := fileFirst.FindStringSubmatch(line); m != nil {
		sum, fileName = newChecksum(m[1], m[3]), m[2]
	}
	if fileName == "" || fileName == "-" {
		return sum, ""
	}
	return sum, path.Base(strings.ReplaceAll(fileName, `\`, "/"))
}

// maxChecksumList limits what is read of a list of checksums, in bytes.
const maxChecksumList = 4 << 20

// findChecksum returns the checksum of a file. value is a sum, or the path or URL of a list. A list
// with a single sum applies to a file of any name, because people rename downloads.
func findChecksum(ctx context.Context, value, fileName string) (*checksum, error) {
	if sum, _ := parseChecksum(value); sum != nil {
		return sum, nil
	}
	list, err := openSource(ctx, value, strings.NewReader(""))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, usagef("invalid -checksum %q (want a SHA-512, SHA-256, SHA-1 or MD5 in hexadecimal, or the path "+
			"or URL of a list of checksums)", value)
	} else if err != nil {
		return nil, err
	}
	// PowerShell redirects output as UTF-16.
	text, err := io.ReadAll(transform.NewReader(io.LimitReader(list, maxChecksumList),
		unicode.BOMOverride(transform.Nop)))
	if err != nil {
		return nil, err
	}
	var last, named *checksum
	n := 0
	for line := range strings.Lines(string(text)) {
		sum, name := parseChecksum(line)
		if sum == nil {
			continue
		}
		last, n = sum, n+1
		switch {
		case name != fileName:
		case named == nil || sum.Size() > named.Size():
			named = sum
		case sum.name == named.name && sum.want != named.want:
			return nil, fmt.Errorf("%s has different checksums for %q: give the right one to -checksum", list.name,
				fileName)
		}
	}
	switch {
	case named != nil:
		return named, nil
	case n == 1:
		return last, nil
	case n == 0:
		return nil, fmt.Errorf("%s has no checksums (want lines as sha256sum writes them)", list.name)
	}
	return nil, fmt.Errorf("%s has %d checksums, but none for %q: give the right one to -checksum", list.name, n,
		fileName)
}

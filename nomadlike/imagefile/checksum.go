package imagefile

import (
	"crypto/md5"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"fmt"
	"hash"
	"io"
	"path"
	"regexp"
	"strings"

	"github.com/kilonova-cloud/kilonova/internal/bom"
)

// Checksum compares the data that is written to it with an expected sum.
type Checksum struct {
	hash.Hash
	Name string // of the algorithm
	want string // lower-case hex
}

// algorithms has the hash functions by the number of their digits.
var algorithms = map[int]struct {
	name string
	make func() hash.Hash
}{32: {"MD5", md5.New}, 40: {"SHA-1", sha1.New}, 64: {"SHA-256", sha256.New}, 128: {"SHA-512", sha512.New}}

// newChecksum returns nil if digits are no sum, or none of the algorithm. That may be empty.
func newChecksum(algorithm, digits string) *Checksum {
	a, known := algorithms[len(digits)]
	plain := strings.NewReplacer("2-", "", "-", "").Replace // OpenSSL writes SHA2-256
	if _, err := hex.DecodeString(digits); err != nil || !known ||
		(algorithm != "" && !strings.EqualFold(plain(algorithm), plain(a.name))) {
		return nil
	}
	return &Checksum{a.make(), a.name, strings.ToLower(digits)}
}

func (c *Checksum) verify(source string) error {
	if got := hex.EncodeToString(c.Sum(nil)); got != c.want {
		return fmt.Errorf("%s has the %s %s (want %s): it is damaged, or is not the file of that checksum", source,
			c.Name, got, c.want)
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
func parseChecksum(line string) (sum *Checksum, fileName string) {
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

// FindChecksum returns the checksum of a file. value is a sum, or else names a list for open. A list
// with a single sum applies to a file of any name, because people rename downloads.
func FindChecksum(value, fileName string, open func(name string) (*Source, error)) (*Checksum, error) {
	if sum, _ := parseChecksum(value); sum != nil {
		return sum, nil
	}
	list, err := open(value)
	if err != nil {
		return nil, err
	}
	text, err := io.ReadAll(io.LimitReader(list, maxChecksumList))
	if err != nil {
		return nil, err
	}
	text, _ = bom.Decode(text)
	var last, named *Checksum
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
		case sum.Name == named.Name && sum.want != named.want:
			return nil, fmt.Errorf("%s has different checksums for %q: give the right sum itself", list.Name,
				fileName)
		}
	}
	switch {
	case named != nil:
		return named, nil
	case n == 1:
		return last, nil
	case n == 0:
		return nil, fmt.Errorf("%s has no checksums (want lines as sha256sum writes them)", list.Name)
	}
	return nil, fmt.Errorf("%s has %d checksums, but none for %q: give the right sum itself", list.Name, n,
		fileName)
}

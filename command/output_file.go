package command

import (
	"compress/gzip"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
)

// fileKind is a kind of file that a command writes.
type fileKind struct {
	name string // with its article
	// matches tells by the first bytes of a file whether it is of the kind. A gzip file is unpacked first.
	matches func(head string) bool
}

// checkReplace returns an error unless path is missing, empty or a file of the kind. So a slip in the name costs no
// other file.
func (k fileKind) checkReplace(path string) error {
	info, err := os.Lstat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case !info.Mode().IsRegular():
		return fmt.Errorf("%s is not a regular file", path)
	case info.Size() == 0:
		return nil
	}
	head, err := readHead(path)
	if err == nil && !k.matches(head) {
		return fmt.Errorf("%s exists, and is not %s: choose another name, or delete that file", path, k.name)
	}
	return err
}

// gzipMark precedes the head of a file that was unpacked.
const gzipMark = "gzip:"

func readHead(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer func() { _ = f.Close() }()
	head := make([]byte, 512)
	if unpacked, err := gzip.NewReader(f); err == nil {
		n, _ := io.ReadFull(unpacked, head) // a short or damaged file has the head that could be read
		return gzipMark + string(head[:n]), nil
	}
	n, err := f.ReadAt(head, 0)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return string(head[:n]), err
}

func beginningWith(prefix string) func(string) bool {
	return func(head string) bool { return strings.HasPrefix(head, prefix) }
}

var (
	snapshotFile = fileKind{"a snapshot", beginningWith("kilonova snapshot ")}
	// A tar file begins with the name of its first entry.
	debugFile   = fileKind{"an archive of this command", beginningWith(gzipMark + "kilonova-debug-")}
	stacksFile  = fileKind{"a list of stacks", beginningWith("goroutine ")}
	profileFile = fileKind{"a profile", isProfile}
)

// profileStart matches the start of Go's profiles, which are protocol buffers: the type of the period or of the first
// sample (field 11 or 1) as the strings 1 and 2. In a CPU profile, a time of nine bytes (field 9) comes first.
var profileStart = lazyregexp.New(`^(48[0-9a-f]{18})?(5a|0a)0408011002`)

func isProfile(head string) bool {
	rest, packed := strings.CutPrefix(head, gzipMark)
	return packed && profileStart.MatchString(hex.EncodeToString([]byte(rest)))
}

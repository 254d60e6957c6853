// Package consolelog reads the log of a guest's serial console, for a driver's ConsoleOutput.
package consolelog

import (
	"bytes"
	"errors"
	"io/fs"

	"github.com/kilonova-cloud/kilonova/plugins/plainfile"
)

// Tail returns the last lines of a console log, all that is kept when lines is 0 or less.
// What was rotated away to the file with the suffix .0 comes first. A log that does not exist yet is
// empty. Both must be regular files.
func Tail(path string, lines int) ([]byte, error) {
	var text []byte
	for _, part := range []string{path + ".0", path} {
		raw, err := plainfile.Read(part)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		text = append(text, raw...)
	}
	return LastLines(text, lines), nil
}

// LastLines returns the end of text that holds the given number of lines; an unfinished line counts
// as one.
func LastLines(text []byte, lines int) []byte {
	if lines <= 0 {
		return text
	}
	end := len(bytes.TrimSuffix(text, []byte("\n")))
	for range lines {
		end = bytes.LastIndexByte(text[:end], '\n')
		if end < 0 {
			return text
		}
	}
	return text[end+1:]
}

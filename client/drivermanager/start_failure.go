package drivermanager

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode"
)

// startFailure is the error of a process that did not become a plugin. Its text omits stderr,
// because it can become the fault of an instance, which users see.
type startFailure struct {
	error
	stderr string
}

func (f *startFailure) Unwrap() error { return f.error }

// forOperators returns the text of err with the plugin's stderr, if err has that.
func forOperators(err error) string {
	var f *startFailure
	if errors.As(err, &f) && f.stderr != "" {
		return err.Error() + "; its stderr: " + f.stderr
	}
	return err.Error()
}

// abort ends the process after its start failed with err, and returns a startFailure.
func (s *started) abort(err error) error {
	if s.proc != nil {
		endErr := end(s.proc)
		_ = killGroup(s.cmd.Process) // a wrapper's children; none of them has a guest yet
		if endErr != nil {
			return errors.Join(err, endErr)
		}
	}
	if s.record.Address == "" && (s.stdout != nil || errors.Is(err, errGone)) {
		err = s.handshakeError(err)
	}
	return &startFailure{err, printable(excerpt(s.config.LogFile, s.logStart))}
}

// handshakeError explains why a process that has ended made no handshake. An early exit is noticed
// by saveRecord or by go-plugin, with different errors, so the explanation rests on the output and
// the exit status. The output comes first: after a wrong line, the exit races with the kill.
func (s *started) handshakeError(err error) error {
	stdout := excerpt(s.stdoutPath(), 0)
	line, _, _ := strings.Cut(stdout, "\n")
	switch {
	case strings.Count(line, "|") >= 3: // a handshake, for example of another version
		return err
	case stdout != "":
		return wrongFirstLine(line)
	case strings.Contains(err.Error(), "timeout while waiting"): // go-plugin has no error value for it
		return fmt.Errorf("the program made no handshake within %v", s.config.StartTimeout)
	}
	return fmt.Errorf("the program ended before its handshake (%v)", s.cmd.ProcessState)
}

func wrongFirstLine(line string) error {
	return fmt.Errorf("the first line on its stdout is %q (want the one that driver.Serve writes)", line)
}

// maxExcerpt limits a plugin's output in bytes, because the cluster stores it with the host.
const maxExcerpt = 600

// excerpt returns a file from offset on, or "" if it is unreadable. It omits the middle of a long
// text: a panic has its cause at the beginning, a log at the end.
func excerpt(path string, offset int64) string {
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	read := func(at, size int64) string {
		text, _ := io.ReadAll(io.NewSectionReader(f, at, size))
		return string(text)
	}
	if size, err := f.Seek(0, io.SeekEnd); err == nil && size-offset > maxExcerpt {
		return read(offset, maxExcerpt/2) + " ... " + read(size-maxExcerpt/2, maxExcerpt/2)
	}
	return read(offset, maxExcerpt)
}

// printable returns text as one line of valid UTF-8 without control characters.
func printable(text string) string {
	words := strings.FieldsFunc(strings.ToValidUTF8(text, ""), func(r rune) bool { return !unicode.IsPrint(r) })
	return strings.Join(words, " ")
}

package command

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"

	"github.com/kilonova-cloud/kilonova/internal/bom"
)

// readInput returns a file, or stdin for "-". It reads one byte more than limit, so that the caller
// can tell a file that is too large.
func (s *session) readInput(path string, limit int64) ([]byte, error) {
	in := s.In
	if path != "-" {
		file, err := os.Open(path)
		if err != nil {
			return nil, err
		}
		defer file.Close()
		in = file
	}
	return io.ReadAll(io.LimitReader(in, limit+1))
}

// errNoTerminal is returned if a password is needed, and nobody can type it.
var errNoTerminal = errors.New("stdin is no terminal to ask on")

// readPublic is readInput for a public key or a certificate. It refuses a private key, and an empty file.
func (s *session) readPublic(path string, limit int64) ([]byte, error) {
	text, err := s.readInput(path, limit)
	if err != nil {
		return nil, err
	}
	tooLarge := int64(len(text)) >= limit
	text, _ = bom.Decode(text)
	switch {
	case bytes.Contains(text, []byte("PRIVATE KEY")) || bytes.Contains(text, []byte("PuTTY-User-Key-File")):
		return nil, fmt.Errorf("%s is a private key, and was not sent", path)
	case len(bytes.TrimSpace(text)) == 0 || tooLarge:
		return nil, fmt.Errorf("%s is empty or too large, with a limit of %d KiB", path, limit>>10)
	}
	return text, nil
}

// passwordLine reads a password from the first line of stdin.
func (s *session) passwordLine() (string, error) {
	line, err := bufio.NewReader(io.LimitReader(s.In, 1<<16)).ReadString('\n')
	line = strings.TrimRight(strings.TrimPrefix(line, "\ufeff"), "\r\n")
	return line, usageIf(line == "", "no password on stdin (%v)", err)
}

// askPassword reads a line from the terminal without showing it.
func (s *session) askPassword(ctx context.Context, prompt string) (string, error) {
	file, ok := s.In.(*os.File)
	if !ok {
		return "", errNoTerminal
	}
	fd := int(file.Fd())
	state, err := term.GetState(fd)
	if err != nil {
		return "", errNoTerminal
	}
	_, _ = fmt.Fprintf(s.Err, "%s: ", printable(prompt))
	defer s.notef("")
	var line []byte
	done := make(chan error, 1)
	go func() {
		var err error
		line, err = term.ReadPassword(fd)
		done <- err
	}()
	select {
	case err := <-done:
		return string(line), err
	case <-ctx.Done(): // the read cannot be cancelled, and would leave the echo off
		return "", errors.Join(ctx.Err(), term.Restore(fd, state))
	}
}

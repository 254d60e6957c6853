package command

import (
	"encoding/base64"
	"flag"
	"fmt"
	"strings"
)

// maxUserData is the most bytes whose base64 has at most the 65,535 characters of the Compute API.
const maxUserData = 65535 / 4 * 3

// userDataFlag is -user-data.
type userDataFlag struct {
	file string
	text string // in base64, after the first call of encoded
}

func (u *userDataFlag) register(set *flag.FlagSet) {
	set.StringVar(&u.file, "user-data", "", "`FILE` with user data for the guest; - is stdin")
}

// encoded returns the bytes of the file in base64. It warns of forms that guests do not understand.
func (u *userDataFlag) encoded(s *session) (string, error) {
	if u.file == "" || u.text != "" {
		return u.text, nil
	}
	data, err := s.readInput(u.file, maxUserData)
	if err != nil {
		return "", fmt.Errorf("-user-data: %w", err)
	}
	if len(data) > maxUserData {
		return "", fmt.Errorf("-user-data: %s is too large (want at most %d bytes; cloud-init also reads a file "+
			"that gzip has compressed)", u.file, maxUserData)
	}
	first, _, _ := strings.Cut(string(data), "\n")
	switch {
	case strings.HasPrefix(first, "\xff\xfe"), strings.HasPrefix(first, "\xfe\xff"), strings.HasPrefix(first, "#\x00"):
		s.notef("Warning: the user data is in UTF-16, which cloud-init does not read. Save it as UTF-8.")
	case strings.HasPrefix(first, "\ufeff"):
		s.notef("Warning: the user data begins with a byte order mark, so cloud-init does not recognise its type.")
	case strings.HasPrefix(first, "#!") && strings.HasSuffix(first, "\r"):
		s.notef("Warning: the user data is a script with Windows line ends (CRLF), which Linux cannot run.")
	}
	u.text = base64.StdEncoding.EncodeToString(data)
	return u.text, nil
}

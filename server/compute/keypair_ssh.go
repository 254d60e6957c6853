package compute

import (
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"
)

// keyLines returns the lines of a public key's file without a byte order mark, comments and empty
// lines.
func keyLines(public string) (lines []string) {
	for line := range strings.Lines(public) {
		line = strings.TrimPrefix(line, "\ufeff") // each of several joined files can have one
		if line = strings.Trim(line, " \t\r\n"); line != "" && line[0] != '#' {
			lines = append(lines, line)
		}
	}
	return lines
}

// bareSSHKey returns the keys without a byte order mark, comments and empty lines, because guests
// take each line for a key. A text that has none of these is returned as it is.
func bareSSHKey(public string) string {
	lines := keyLines(public)
	count := strings.Count(strings.Trim(public, " \t\r\n"), "\n") + 1
	if len(lines) == count && !strings.Contains("\n"+public, "\n\ufeff") {
		return public
	}
	return strings.Join(lines, "\n")
}

// sshFingerprint returns the MD5 of the first of the keys, which have the format of OpenSSH and a line
// each. An error has Nova's sentence, and then the cause. It repeats nothing of the text, which may be
// a private key.
func sshFingerprint(public string) (string, error) {
	lines := keyLines(public)
	bad := slices.IndexFunc(lines, func(line string) bool {
		_, hasControl := control(line, "\t")
		return hasControl || keyBlob(line) == nil
	})
	const failed = "failed to generate fingerprint: "
	switch {
	case len(lines) == 0 || bad == 0:
		return "", invalidKeypair(failed + sshKeyProblem(lines))
	case bad > 0:
		return "", invalidKeypair(fmt.Sprintf(failed+"key %d: %s", bad+1, sshKeyProblem(lines[bad:])))
	}
	sum := md5.Sum(keyBlob(lines[0]))
	return colons(sum[:]), nil
}

// keyBlob returns the binary key of a line "TYPE BASE64 [COMMENT]", or nil.
func keyBlob(line string) []byte {
	fields := strings.Fields(line)
	if len(fields) < 2 {
		return nil
	}
	blob, err := base64.StdEncoding.DecodeString(fields[1])
	if err != nil {
		return nil
	}
	if key, err := ssh.ParsePublicKey(blob); err != nil || key.Type() != fields[0] {
		return nil
	}
	return blob
}

// sshKeyProblem says why the lines do not begin with a public key.
func sshKeyProblem(lines []string) string {
	text := strings.Join(lines, "\n")
	c, hasControl := control(text, "\t\n")
	switch {
	case text == "":
		return "the public key is empty"
	case strings.Contains(text, "PRIVATE KEY") || strings.HasPrefix(text, "PuTTY-User-Key-File"):
		return "this is a private key; give the public one, usually in a file that ends with .pub"
	case strings.HasPrefix(text, "-----BEGIN CERTIFICATE"):
		return "a certificate needs the type x509, not ssh"
	case strings.HasPrefix(text, "---- BEGIN SSH2"):
		return "the key has the format of RFC 4716; convert it with ssh-keygen -i -f FILE"
	case strings.HasPrefix(text, "-----BEGIN PUBLIC KEY"):
		return "the key has the format PKCS8; convert it with ssh-keygen -i -m PKCS8 -f FILE"
	case strings.HasPrefix(text, "-----BEGIN RSA PUBLIC KEY"):
		return "the key has the format PEM; convert it with ssh-keygen -i -m PEM -f FILE"
	case strings.Contains(text, "s\x00h\x00"):
		return "the text is in UTF-16; save it as UTF-8"
	case hasControl:
		return fmt.Sprintf("it has the control character %U", c)
	case len(lines) > 1 && keyBlob(lines[1]) != nil:
		return sshKeyProblem(lines[:1])
	case len(lines) > 1:
		return "the key has line breaks; give it in one line"
	case strings.HasPrefix(text, "ssh-dss"):
		return "DSA keys are not supported; make a key with ssh-keygen -t ed25519"
	}
	if _, _, options, _, err := ssh.ParseAuthorizedKey([]byte(text)); err == nil && len(options) > 0 {
		return "the line has options or a host name before the key; remove them"
	}
	fields := strings.Fields(text)
	if len(fields) < 2 || !strings.Contains(fields[0], "-") {
		return "want the type of the key and its data, as in ssh-ed25519 AAAA..."
	}
	return "the data of the key is incomplete, damaged or not of the type before it"
}

package command

import (
	"flag"
	"fmt"
	"os"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/backup"
)

// passphraseFlag names the source of a snapshot's passphrase. No flag has the passphrase itself,
// because other users can see the arguments of a process.
type passphraseFlag struct{ file string }

func (p *passphraseFlag) register(set *flag.FlagSet) {
	set.StringVar(&p.file, "passphrase-file", "", "`FILE` whose first line is the snapshot's passphrase. "+
		"Default: the value of $KILONOVA_PASSPHRASE")
}

var errNoPassphrase = usagef("no passphrase: name a file with -passphrase-file, or set $KILONOVA_PASSPHRASE")

func (p *passphraseFlag) read() (string, error) {
	text := os.Getenv("KILONOVA_PASSPHRASE")
	if p.file != "" {
		content, err := os.ReadFile(p.file)
		if err != nil {
			return "", err
		}
		text = string(content)
	} else if text == "" {
		return "", errNoPassphrase
	}
	line, _, _ := strings.Cut(text, "\n")
	return strings.TrimSpace(line), nil
}

// open reads and decrypts a snapshot. With errNoPassphrase it still returns the verified file.
func (p *passphraseFlag) open(path string) (*backup.File, *backup.Content, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, nil, err
	}
	f, err := backup.Parse(data)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", path, err)
	}
	passphrase, err := p.read()
	if err != nil {
		return f, nil, err
	}
	content, err := f.Open(passphrase)
	return f, content, err
}

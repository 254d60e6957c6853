package agent

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/google/uuid"

	"github.com/kilonova-cloud/kilonova/nomadlike/secretfile"
)

// persistentID returns the id in a file, and creates it on first use. Any other content is an
// error: with a new id the agent would be a new member of the cluster.
func persistentID(path string) (string, error) {
	b, err := os.ReadFile(path)
	if err == nil {
		id := strings.TrimSpace(string(b))
		if _, err := uuid.Parse(id); err != nil {
			return "", fmt.Errorf("%s does not hold a UUID: put back the file that was there, or remove it to "+
				"begin as a new agent", path)
		}
		return id, nil
	}
	if !errors.Is(err, os.ErrNotExist) {
		return "", err
	}
	id := uuid.NewString()
	return id, secretfile.Install(path, []byte(id+"\n"))
}

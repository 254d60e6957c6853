package agent

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/command/agent/membership"
	"github.com/kilonova-cloud/kilonova/internal/secretfile"
)

// keyFiles returns the paths of the keys that all servers share, by their names in a backup.
func keyFiles(c *config.Config) map[string]string {
	dir := membership.Dir(c.DataDir)
	return map[string]string{"root-key": c.RootKeyFile(), "ca": dir.CA(), "ca-key": dir.CAKey(),
		"gossip-keyring": dir.Keyring()}
}

// readKeys returns the key files that this server has.
func (a *agent) readKeys() (map[string][]byte, error) {
	keys := map[string][]byte{}
	for name, path := range keyFiles(a.config) {
		content, err := os.ReadFile(path)
		if err == nil {
			keys[name] = content
		} else if !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return keys, nil
}

// RestoreKeys writes the keys of a backup that the server with this configuration lacks. It returns a
// line about each file. It replaces none, because a server's own key may be the only one for its data.
func RestoreKeys(c *config.Config, keys map[string][]byte) (report []string, err error) {
	if !c.Server.Enabled {
		return nil, errors.New("the configuration is not that of a server")
	}
	paths := keyFiles(c)
	for _, name := range slices.Sorted(maps.Keys(keys)) {
		path, known := paths[name]
		if !known {
			return report, fmt.Errorf("unknown key %q in the snapshot: use a newer version of Kilonova", name)
		}
		if _, err := os.Stat(path); err == nil {
			report = append(report, "Kept: "+path+" exists already.")
			if kept, err := os.ReadFile(path); err == nil && !bytes.Equal(kept, keys[name]) {
				report = append(report, "Warning: it differs from the saved one. On a new server, move it away and repeat this.")
			}
			continue
		}
		if err := secretfile.Install(path, keys[name]); err != nil {
			return report, err
		}
		report = append(report, "Written: "+path)
	}
	return report, nil
}

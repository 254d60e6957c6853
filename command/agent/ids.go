package agent

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"uuid"

	"github.com/kilonova-cloud/kilonova/internal/secretfile"
	"github.com/kilonova-cloud/kilonova/internal/uuids"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// persistentID returns the id in a file, and creates it on first use. Any other content is an
// error: with a new id the agent would be a new member of the cluster.
func persistentID(path string) (string, error) {
	b, err := os.ReadFile(path)
	if err == nil {
		id := strings.TrimSpace(string(b))
		if _, err := uuids.Parse(id); err != nil {
			return "", fmt.Errorf("%s does not hold a UUID: put back the file that was there, or remove it to "+
				"begin as a new agent", path)
		}
		return id, nil
	}
	if !errors.Is(err, os.ErrNotExist) {
		return "", err
	}
	id := uuid.NewV4().String()
	return id, secretfile.Install(path, []byte(id+"\n"))
}

// localHost is a host of this agent.
type localHost struct {
	id        structs.HostID
	name      string
	forDriver string // its name for the driver; "" for this machine
	idFile    string
	prefix    string // of the paths of its other files
}

func (a *agent) hostIDFile() string { return filepath.Join(a.config.Client.StateDir, "host-id") }

// localHosts returns the hosts of this agent, and creates their ids on first use.
func (a *agent) localHosts() (hosts []localHost, err error) {
	switch c := a.config.Client; {
	case !a.config.RunsClient() || a.hosts != nil:
	case c.SimulatedHosts > 0:
		a.hosts, err = simulatedHosts(filepath.Join(c.StateDir, "hosts"), a.config.Name, c.SimulatedHosts)
	case len(c.Hosts) > 0:
		a.hosts, err = namedHosts(filepath.Join(c.StateDir, "remote-hosts"), c.Hosts)
	default:
		id, err := persistentID(a.hostIDFile())
		if err != nil {
			return nil, err
		}
		a.hosts = []localHost{{structs.HostID(id), a.config.Name, "", a.hostIDFile(), a.hostIDFile()}}
	}
	return a.hosts, err
}

// simulatedHosts returns n hosts with their files in dir.
func simulatedHosts(dir, agentName string, n int) ([]localHost, error) {
	names := make([]string, n)
	for i := range names {
		names[i] = fmt.Sprintf("%s-%d", agentName, i+1)
	}
	return namedHosts(dir, names)
}

// namedHosts returns hosts whose ids follow from one file in dir. A host keeps an id that is in a
// file with its name, as earlier versions wrote it.
func namedHosts(dir string, names []string) (hosts []localHost, err error) {
	common := filepath.Join(dir, "id")
	space, err := persistentID(common)
	if err != nil {
		return nil, err
	}
	namespace, _ := uuids.Parse(space) // persistentID has checked it
	for _, name := range names {
		h := localHost{derivedID(namespace, name), name, name, common, filepath.Join(dir, name)}
		if _, err := os.Stat(h.prefix); err == nil {
			id, err := persistentID(h.prefix)
			if err != nil {
				return nil, err
			}
			h.id, h.idFile = structs.HostID(id), h.prefix
		}
		hosts = append(hosts, h)
	}
	return hosts, nil
}

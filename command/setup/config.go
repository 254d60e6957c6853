package setup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2/hclwrite"
	"github.com/zclconf/go-cty/cty"

	"github.com/kilonova-cloud/kilonova/command/agent/config"
	"github.com/kilonova-cloud/kilonova/command/agent/membership"
)

// AgentFile is the configuration file that Configure writes.
var AgentFile = filepath.Join(Dir, "agent.hcl")

var bootstrapFile = filepath.Join(Dir, "bootstrap.hcl")

const (
	clientDropIn = "/etc/systemd/system/kilonova.service.d/client.conf"
	serverDropIn = "/etc/systemd/system/kilonova.service.d/server.conf"
	serverUnit   = "/usr/share/kilonova/server.conf" // the target of serverDropIn

	bootstrapText = "# Starts a new cluster. 'kilonova init' removes this file when that is done.\n" +
		"server {\n  bootstrap_expect = 1\n}\n"
)

// systemPKI is where libvirt and QEMU look for certificates.
const systemPKI = "/etc/pki"

// Settings are what the user can choose for a machine without a configuration. Empty ones keep their
// defaults.
type Settings struct {
	Name, Bind, Region, Zone string
	Server, Client           bool
	Bridge, NAT              string            // the way to config.PublicNetwork; at most one of them
	Mappings                 map[string]string // bridges or virtual switches by physical network, beside Bridge
	Driver                   string
	Migrates                 bool   // the agent keeps libvirt's certificates for live migration
	Token                    string // to join a cluster with; "" starts a new one. It is not stored

	tunesDisks bool // the libvirt driver gets disk_io auto
}

func (s Settings) text(dataDir string) string {
	file := hclwrite.NewEmptyFile()
	set := func(in *hclwrite.Body, name, value string) {
		if value != "" {
			in.SetAttributeValue(name, cty.StringVal(value))
		}
	}
	role := func(name string) *hclwrite.Body {
		file.Body().AppendNewline()
		body := file.Body().AppendNewBlock(name, nil).Body()
		body.SetAttributeValue("enabled", cty.True)
		return body
	}
	if s.Name == "" { // the cluster knows the agent by its name, so that must outlast a new host name
		s.Name, _ = os.Hostname()
	}
	for _, setting := range [][2]string{{"name", s.Name}, {"data_dir", dataDir}, {"bind_addr", s.Bind},
		{"region", s.Region}, {"zone", s.Zone}} {
		set(file.Body(), setting[0], setting[1])
	}
	if s.Server {
		server := role("server")
		if s.Token == "" { // the servers that join use this one's target
			server.AppendNewBlock("backup", nil).Body().SetAttributeValue("local", cty.True)
			server.AppendNewBlock("scheduler", nil).Body().SetAttributeValue("restart_after_fence", cty.True)
		}
	}
	if s.Client {
		client := role("client")
		if s.Driver != "" {
			client.SetAttributeValue("drivers", cty.ListVal([]cty.Value{cty.StringVal(s.Driver)}))
		}
		if s.Migrates {
			set(client, "migration_pki_dir", systemPKI)
		}
		bridges := map[string]cty.Value{}
		for physical, bridge := range s.Bridges() {
			bridges[physical] = cty.StringVal(bridge)
		}
		if s.NAT != "" || len(bridges) > 0 {
			network := client.AppendNewBlock("network", nil).Body()
			if set(network, "nat_address", s.NAT); len(bridges) > 0 {
				network.SetAttributeValue("bridge_mappings", cty.ObjectVal(bridges))
			}
		}
	}
	if s.tunesDisks {
		file.Body().AppendNewline()
		plugin := file.Body().AppendNewBlock("plugin", []string{"libvirt"}).Body()
		set(plugin.AppendNewBlock("config", nil).Body(), "disk_io", "auto")
	}
	return string(file.Bytes())
}

// Bridges returns Mappings together with Bridge.
func (s Settings) Bridges() map[string]string {
	all := map[string]string{}
	if maps.Copy(all, s.Mappings); s.Bridge != "" {
		all[config.PublicNetwork] = s.Bridge
	}
	return all
}

// Machine is the configuration that the service has after the steps of Configure.
type Machine struct{ *config.Config }

// Configured reports whether the machine has the configuration of an agent: the file that Configure
// writes, valid or not, or other files that are enough.
func Configured() bool {
	_, err := load("", nil)
	return err == nil || exists(AgentFile)
}

// Preview returns the configuration that the service would have after the steps of Configure.
func Preview(s Settings) (*config.Config, error) {
	// A token enables its role, but the service of a member starts without one.
	if conf, err := load("", nil); err == nil && s.Token != "" && membership.Dir(conf.DataDir).HasCA() {
		return conf, nil
	}
	var files [][2]string
	if s.Server && s.Token == "" {
		files = append(files, [2]string{bootstrapFile, bootstrapText})
	}
	if !Configured() {
		s.Migrates = false // Configure decides
		files = append(files, [2]string{AgentFile, s.text(DataDir)})
	}
	return load(s.Token, files)
}

// Configure returns the configuration of the service, and the steps that write it. It keeps a
// configuration that the machine has.
func Configure(s Settings) (*Machine, []Step, error) {
	conf, err := Preview(s)
	if err != nil {
		return nil, nil, err
	}
	m := &Machine{conf}
	var steps []Step
	if m.Founds() && !exists(bootstrapFile) {
		if membership.Dir(m.DataDir).HasCA() || exists(filepath.Join(m.DataDir, "serf.snapshot")) {
			return nil, nil, fmt.Errorf("%s has the data of an agent of another cloud (want `kilonova join` for that "+
				"cloud, or the directory moved away)", m.DataDir)
		}
		step := writeStep(bootstrapFile, bootstrapText)
		step.Text, step.Detail = "prepare a new cluster with its data in "+m.DataDir, ""
		steps = append(steps, step)
	}
	if target, _ := os.Readlink(serverDropIn); target == serverUnit && m.Client.Enabled {
		steps = append(steps, Shell("let the agent run as root, as a compute host must", "rm "+serverDropIn,
			"systemctl daemon-reload", "systemctl stop kilonova"))
	}
	if Configured() {
		return m, steps, nil
	}
	if !m.Client.Enabled && m.DataDir == DataDir && !exists(serverDropIn) && !isSplit() {
		steps = append(steps, Shell("let the agent run as the user kilonova", "mkdir -p "+filepath.Dir(serverDropIn),
			"ln -s "+serverUnit+" "+serverDropIn, "systemctl daemon-reload"))
	}
	// The defaults must not overrule an operator's file whose name sorts before AgentFile.
	s.Name, s.Client, s.NAT = m.Name, m.Client.Enabled, m.Client.Network.NATAddress
	// An operator's files decide on drivers and TLS, too, and the operator may have made certificates.
	s.Migrates = s.Migrates && m.TLS.Auto && slices.Contains(m.Client.Drivers, "libvirt") &&
		membership.MigrationDir(systemPKI).CheckOwn() == nil
	if s.Migrates {
		m.Client.MigrationPKIDir = cmp.Or(m.Client.MigrationPKIDir, systemPKI)
	}
	var libvirt struct {
		DiskIO string `json:"disk_io"`
	}
	_ = json.Unmarshal(m.Plugin("libvirt").Config, &libvirt) // the driver reports mistakes
	s.tunesDisks = s.Client && slices.Contains(m.Client.Drivers, "libvirt") && libvirt.DiskIO == ""
	if !maps.Equal(m.Client.Network.BridgeMappings, s.Bridges()) { // they are the operator's, and a map replaces a map
		s.Bridge, s.Mappings = "", nil
	}
	return m, append(steps, writeStep(AgentFile, s.text(m.DataDir))), nil
}

// isSplit reports whether the service runs the server in a unit of its own.
func isSplit() bool { return exists(clientDropIn) }

func writeStep(path, content string) Step {
	return Step{Text: "write " + path, Detail: content,
		Do: func(context.Context) error { return write(path, []byte(content), 0o644) }}
}

// load reads Dir, on top of files that are not there yet, each given by its path and content.
func load(token string, files [][2]string) (*config.Config, error) {
	staged, err := os.MkdirTemp("", "kilonova-setup-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(staged)
	flags := config.Flags{CheckOnly: true, Getenv: func(name string) string {
		return map[string]string{"KILONOVA_JOIN_TOKEN": token}[name]
	}}
	for _, f := range files {
		path := filepath.Join(staged, filepath.Base(f[0]))
		if err := os.WriteFile(path, []byte(f[1]), 0o600); err != nil {
			return nil, err
		}
		flags.Paths = append(flags.Paths, path)
	}
	if config.HasFiles(Dir) {
		flags.Paths = append(flags.Paths, Dir)
	}
	conf, err := config.Load(flags)
	if err != nil {
		return nil, fmt.Errorf("the configuration cannot be used:\n%s", strings.ReplaceAll(err.Error(), staged, Dir))
	}
	return conf, nil
}

// endBootstrap removes the file that starts a new cluster: with it, a server that has lost its data
// would start a second one. A server without a CA needs it at each start.
func (m *Machine) endBootstrap() error {
	if !membership.Dir(m.DataDir).HasCA() {
		return nil
	}
	if err := os.Remove(bootstrapFile); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

//go:build e2e

package e2e

import (
	"cmp"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/command/agent/membership"
)

// codeBlocks returns the code blocks between a heading of a page and the next heading.
func codeBlocks(t *testing.T, page, heading string) []string {
	text, err := os.ReadFile("../" + page)
	require.NoError(t, err)
	_, section, found := strings.Cut(string(text), "## "+heading+"\n")
	require.True(t, found, heading)
	section, _, _ = strings.Cut(section, "\n##")
	return inputBlocks(section)
}

// inputBlocks returns the code blocks of Markdown text, without the indentation of a list. It skips
// blocks of the language "console", which show output.
func inputBlocks(text string) (blocks []string) {
	for i, part := range strings.Split(text, "```") {
		language, code, _ := strings.Cut(part, "\n")
		if i%2 == 0 || language == "console" {
			continue
		}
		indent := code[strings.LastIndex(code, "\n")+1:] // that of the closing fence
		blocks = append(blocks, strings.ReplaceAll("\n"+code, "\n"+indent, "\n")[1:])
	}
	return blocks
}

const operatingPage, securityPage = "website/docs/operating.md", "website/docs/security.md"

// installer sets up a cluster with the commands of the documentation. It replaces only paths and
// TOKEN; each machine has a configuration file with its name, address and driver.
type installer struct {
	t     *testing.T
	dir   string // working directory
	net   string
	first *agent
}

func newInstaller(t *testing.T) *installer {
	in := &installer{t: t, dir: t.TempDir(), net: nextNet()}
	bin, err := binary()
	require.NoError(t, err)
	require.NoError(t, os.Symlink(bin, filepath.Join(in.dir, "kilonova")))
	return in
}

// machine returns an agent that has not started. Number 0 leaves the choice of the address to it.
func (in *installer) machine(name string, number int, config string) *agent {
	a := &agent{t: in.t, name: name, dir: in.t.TempDir(), out: &output{}}
	config += fmt.Sprintf("\nname = %q\nclient { drivers = [\"fake\"] }\n"+
		"plugin \"fake\" {\n config { image_formats = [\"raw\", \"qcow2\"] }\n}\n", name)
	if number != 0 {
		a.ip = fmt.Sprint(in.net, ".", number)
		config += fmt.Sprintf("bind_addr = %q\n", a.ip)
	}
	require.NoError(in.t, os.WriteFile(filepath.Join(a.dir, "machine.hcl"), []byte(config), 0o600))
	in.t.Cleanup(a.cleanup)
	in.first = cmp.Or(in.first, a)
	return a
}

// start runs a block that ends with `kilonova agent`, and waits until the agent runs.
func (in *installer) start(a *agent, block, token string) {
	in.t.Helper()
	block = strings.NewReplacer("/var/lib/kilonova", a.dir, "/etc/kilonova", filepath.Join(a.dir, "agent.hcl"),
		"TOKEN", token).Replace(block)
	before, args, found := strings.Cut(block, "kilonova agent ")
	require.True(in.t, found, block)
	in.run(before)
	a.args = append(strings.Fields(args), "-config", filepath.Join(a.dir, "machine.hcl"))
	a.start()
	awaitOutput(a, "is running")
}

func awaitOutput(a *agent, text string) {
	a.t.Helper()
	require.Eventually(a.t, func() bool { return strings.Contains(a.out.String(), text) }, 2*time.Minute,
		30*time.Millisecond, "%s does not log %q", a.name, text)
}

// try runs a script on the first server and returns its stdout.
func (in *installer) try(script string) (string, error) {
	cmd := exec.CommandContext(in.t.Context(), "bash", "-ec",
		"umask 022\nif test -s admin.openrc; then . ./admin.openrc; fi\n"+script)
	var stderr strings.Builder
	cmd.Dir, cmd.Stderr = in.dir, &stderr
	cmd.Env = []string{"PATH=" + in.dir + ":" + os.Getenv("PATH"), "HOME=" + in.dir,
		"KILONOVA_DATA_DIR=" + in.first.dir}
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", script, err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), err
}

func (in *installer) run(script string) string {
	in.t.Helper()
	out, err := in.try(script)
	require.NoError(in.t, err)
	return out
}

// await waits until n lines of a command's output have the word.
func (in *installer) await(command, word string, n int) {
	in.t.Helper()
	eventually(in.t, 2*time.Minute, fmt.Sprint(n, " times ", word), func() error {
		_, err := in.try(fmt.Sprintf(`out=$(kilonova %s); echo "$out"; test $(grep -cw %s <<<"$out") = %d`,
			command, word, n))
		return err
	})
}

// followGuide starts servers and clients as the operators' guide says, and returns a used token.
func (in *installer) followGuide(nServers, nClients int) (servers, clients []*agent, token string) {
	return in.followGuideWith("server {\n"+steadyLeader+"}\n", nServers, nClients)
}

// followGuideWith is followGuide with other settings for the servers.
func (in *installer) followGuideWith(conf string, nServers, nClients int) (servers, clients []*agent, token string) {
	guide := func(heading string) []string { return codeBlocks(in.t, operatingPage, heading) }
	servers = []*agent{in.machine("server-1", 1, conf+"tls { auto = true }")} // not the default on loopback
	in.start(in.first, guide("The first server")[0], "")
	awaitOutput(in.first, "entering leader state")
	in.run(guide("The first administrator")[0])
	token = in.run(guide("Servers")[0])
	for i := 2; i <= nServers; i++ {
		servers = append(servers, in.machine(fmt.Sprint("server-", i), i, conf))
		in.start(servers[i-1], guide("Servers")[1], token)
	}
	token = in.run(guide("Clients")[0])
	for i := 1; i <= nClients; i++ {
		clients = append(clients, in.machine(fmt.Sprint("client-", i), 10+i, ""))
		in.start(clients[i-1], guide("Clients")[1], token)
	}
	in.await("operator raft list-peers", "yes", nServers)
	in.await("host status", "up", nClients)
	return servers, clients, token
}

// The machines of this test have addresses beyond loopback, and no setting about security.
func TestGuideIsSecureByDefault(t *testing.T) {
	t.Parallel()
	w, in := newWire(t), newInstaller(t)
	guide := func(heading string) []string { return codeBlocks(t, operatingPage, heading) }
	server, client := in.machine("first", 0, ""), in.machine("second", 0, "")
	server.space, client.space = w.addHost(1), w.addHost(2)
	in.start(server, guide("The first server")[0], "")
	awaitOutput(server, "entering leader state")
	in.run(guide("The first administrator")[0])
	in.start(client, guide("Clients")[1], in.run(guide("Clients")[0]))
	in.await("host status", "up", 1)
	in.await("server members", "alive", 2)
	require.Contains(t, in.run("echo $OS_AUTH_URL"), "https://"+w.net+".1:")
}

func TestGuideJoin(t *testing.T) {
	t.Parallel()
	in := newInstaller(t)
	servers, clients, text := in.followGuide(3, 2)

	// Hosts may read images, fetch disks from each other, and upload images.
	in.run(`openstack flavor create --vcpus 1 --ram 128 --disk 1 tiny
		head -c 4096 /dev/zero >disk.raw
		kilonova image create guest disk.raw
		kilonova instance run -flavor tiny -image guest first
		kilonova instance console first
		kilonova instance migrate first
		kilonova instance resize -confirm first
		openstack server image create --name copy first`)
	in.await("image list", "active", 2)

	token, err := membership.ParseToken(text)
	require.NoError(t, err)
	require.Contains(t, in.run("kilonova join-token list"), token.ID)
	require.NotContains(t, in.run("kilonova join-token revoke "+token.ID+"; kilonova join-token list"), token.ID)

	require.Equal(t, "600\n600", in.run("kilonova openrc >copy; stat -c %a admin.openrc copy"))
	keyLine := func(path string) string { return in.run("sed -n 3p " + path) }
	caKey, hostKey := keyLine(membership.Dir(in.first.dir).CAKey()), keyLine(membership.Dir(clients[0].dir).Key())
	for _, a := range servers {
		require.Equal(t, []string{membership.Dir(a.dir).CAKey()}, filesWith(t, a.dir, caKey))
		require.Empty(t, filesWith(t, a.dir, token.Secret))
		require.Empty(t, filesWith(t, a.dir, hostKey))
		require.Empty(t, in.run("cd "+a.dir+"; find pki server bootstrap-secret -maxdepth 1 -perm /077"))
	}
	require.Empty(t, filesWith(t, clients[0].dir, caKey))

	for _, a := range []*agent{in.first, clients[0]} {
		ageCertificate(t, membership.Dir(in.first.dir), membership.Dir(a.dir))
		require.NoError(t, a.cmd.Process.Signal(syscall.SIGHUP))
		awaitOutput(a, "certificate expires soon")
	}
	for _, a := range []*agent{in.first, clients[0]} {
		awaitOutput(a, "certificate renewed")
	}
	clients[0].restart() // with the renewed certificate and the revoked token
	awaitOutput(clients[0], "host registered")
	in.run("kilonova host status")
}

// filesWith returns the files below dir that contain text.
func filesWith(t *testing.T, dir, text string) (paths []string) {
	require.NoError(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() { // temporary files come and go
			if data, _ := os.ReadFile(path); strings.Contains(string(data), text) {
				paths = append(paths, path)
			}
		}
		return nil
	}))
	return paths
}

// ageCertificate replaces an agent's certificate with one that has a day left.
func ageCertificate(t *testing.T, server, agent membership.Dir) {
	ca, err := tls.LoadX509KeyPair(server.CA(), server.CAKey())
	require.NoError(t, err)
	own, err := tls.LoadX509KeyPair(agent.Cert(), agent.Key())
	require.NoError(t, err)
	own.Leaf.NotBefore, own.Leaf.NotAfter = time.Now().AddDate(-1, 0, 0), time.Now().AddDate(0, 0, 1)
	der, err := x509.CreateCertificate(rand.Reader, own.Leaf, ca.Leaf, own.Leaf.PublicKey, ca.PrivateKey)
	require.NoError(t, err)
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	require.NoError(t, os.WriteFile(agent.Cert(), text, 0o600))
}

// A server and a client are off during the rotation. They return with the guide's configuration
// files, which have no address, and with a gossip key that no other agent accepts.
func TestGuideGossipRotation(t *testing.T) {
	t.Parallel()
	in := newInstaller(t)
	servers, clients, _ := in.followGuide(3, 2)
	in.await("server members", "alive", 5)
	off := []*agent{servers[2], clients[1]}
	for _, a := range off {
		a.stop()
	}
	old := strings.Fields(in.run("kilonova operator gossip keyring list"))[2]
	require.NotContains(t, in.run(codeBlocks(t, securityPage, "Gossip keyring")[0]), old)

	files := codeBlocks(t, operatingPage, "Configuration files")
	for i, a := range off {
		config := strings.ReplaceAll(files[i], "/var/lib/kilonova", a.dir)
		require.NoError(t, os.WriteFile(filepath.Join(a.dir, "agent.hcl"), []byte(config), 0o600))
		in.start(a, files[2], "")
	}
	awaitOutput(clients[1], "host registered")
	for _, a := range append(servers, clients...) {
		eventually(t, 2*time.Minute, "the new key on "+a.name, func() error {
			_, err := in.try("cmp " + membership.Dir(a.dir).Keyring() + " " + membership.Dir(in.first.dir).Keyring())
			return err
		})
	}
	in.await("server members", "alive", 5)
	id := in.run("cat " + clients[0].dir + "/client/host-id")
	for _, a := range servers {
		require.NotRegexp(t, "is down.*"+id, a.out.String())
	}
}

func TestGuideReplaceCA(t *testing.T) {
	t.Parallel()
	in := newInstaller(t)
	servers, clients, _ := in.followGuide(3, 1)
	replace := codeBlocks(t, securityPage, "Replace the CA")
	in.run(replace[0])
	for _, a := range servers {
		a.stop()
	}
	for _, a := range servers {
		in.run(strings.ReplaceAll(replace[1], "/var/lib/kilonova", a.dir))
		a.start()
	}
	in.await("host status -ca-cert kilonova-ca.pem", "client-1", 1)
	rejoin := codeBlocks(t, securityPage, "Give a host a new certificate")
	token := in.run(rejoin[0])
	clients[0].stop()
	require.NoError(t, os.Remove(clients[0].dir+"/client/host-id")) // the token has it
	config := strings.ReplaceAll(codeBlocks(t, operatingPage, "Configuration files")[1], "/var/lib/kilonova",
		clients[0].dir)
	require.NoError(t, os.WriteFile(clients[0].dir+"/agent.hcl", []byte(config), 0o600))
	in.start(clients[0], rejoin[1], token)
	awaitOutput(clients[0], "host registered")
	in.await("server members", "alive", 4)
}

func TestGuideOwnCertificates(t *testing.T) {
	t.Parallel()
	const id = "0b9c7a52-3f0e-4c55-9a55-6d1f0c1e2a3b"
	in, blocks := newInstaller(t), codeBlocks(t, securityPage, "Your own certificates")
	server, client := in.machine("server-1", 1, ""), in.machine("client-1", 11, "")
	words := strings.Fields(in.run(strings.NewReplacer("10.0.0", in.net, "$(uuidgen)", id).Replace(blocks[0])))
	for role, a := range map[string]*agent{"server": server, "client": client} {
		config := strings.NewReplacer("10.0.0", in.net, "KEY", words[len(words)-1], "/etc/kilonova/tls", in.dir,
			"bootstrap_expect = 3", "", "server", role).Replace(blocks[1])
		require.NoError(t, os.WriteFile(a.dir+"/agent.hcl", []byte(config), 0o600))
	}
	const start = "kilonova agent -data-dir /var/lib/kilonova -config /etc/kilonova"
	in.start(server, start+" -bootstrap-expect 1", "")
	in.start(client, start, "")
	awaitOutput(client, "host registered")
	in.run("kilonova identity bootstrap -ca-cert kilonova-ca.pem -openrc >admin.openrc")
	require.Contains(t, in.run("kilonova host status client-1"), id)
	in.run("kilonova operator gossip keyring rotate")
}

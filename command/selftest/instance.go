package selftest

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
)

// prepare creates what the guests need before they boot.
func (p *pair) prepare(ctx context.Context) error {
	if err := p.createFlavor(ctx); err != nil {
		return err
	}
	p.noNetwork = p.createPorts(ctx)
	if p.noNetwork == nil {
		p.noFloatingIP = p.createFloatingIPs(ctx)
	}
	return nil
}

func (p *pair) createFlavor(ctx context.Context) (err error) {
	p.flavorID, err = p.Compute.create(ctx, "flavors", "flavor", object{"name": p.name, "vcpus": 1,
		"ram": p.Image.MemoryMiB, "disk": p.Image.DiskGiB, "os-flavor-access:is_public": false}, nil)
	if err != nil || !IsBareMetal(p.guests[0].home) {
		return err
	}
	specs := object{"extra_specs": object{"trait:" + bareMetalTrait: "required"}}
	return p.Compute.Write(ctx, http.MethodPost, "flavors/"+p.flavorID+"/os-extra_specs", specs, nil)
}

func (g *guest) instanceName() string {
	return fmt.Sprintf("%s%c", g.name, 'a'+slices.Index(g.guests[:], g))
}

func (g *guest) boot(ctx context.Context) (string, error) {
	// With a config drive the guest can report a broken network.
	fields := object{"name": g.instanceName(), "host": g.home.Name, "imageRef": g.Image.ID, "flavorRef": g.flavorID,
		"networks": "none", "config_drive": !hasContainers(g.home)}
	if g.noNetwork == nil {
		fields["networks"] = []object{{"port": g.port.ID}}
	}
	script, err := g.userData()
	if err != nil {
		return "", err
	}
	if g.whyNoProbe() == nil {
		fields["user_data"] = script
	}
	g.id, err = g.Compute.create(ctx, "servers", "server", fields, nil)
	if err != nil {
		return "", err
	}
	if err := g.awaitOperations(ctx, nil); err != nil {
		return "", err
	}
	return "the instance is active", g.checkActiveOn(ctx, g.home.Name)
}

func (g *guest) locate(ctx context.Context) (status, host string, _ error) {
	var answer struct {
		Server struct {
			Status string
			Host   string `json:"OS-EXT-SRV-ATTR:host"`
		}
	}
	err := g.Compute.get(ctx, "servers/"+g.id, &answer)
	return answer.Server.Status, answer.Server.Host, err
}

func (g *guest) checkActiveOn(ctx context.Context, wanted string) error {
	status, host, err := g.locate(ctx)
	if err == nil && (status != "ACTIVE" || host != wanted) {
		return fmt.Errorf("the instance is %s on %s (want ACTIVE on %s)", status, host, wanted)
	}
	return err
}

func (g *guest) act(ctx context.Context, action string, arguments, answer any) error {
	return g.operate(ctx, http.MethodPost, "action", object{action: arguments}, answer)
}

func (g *guest) checkSnapshot(ctx context.Context) (string, error) {
	var made struct {
		ID string `json:"image_id"`
	}
	if err := g.act(ctx, "createImage", object{"name": g.instanceName()}, &made); err != nil {
		return "", err
	}
	var image struct {
		Status string
		Size   int64
	}
	err := poll(ctx, pauses, func() (bool, error) {
		err := g.Images.get(ctx, "images/"+made.ID, &image)
		return image.Status != "queued" && image.Status != "saving", err
	})
	if err != nil {
		return "", err
	}
	if image.Status != "active" || image.Size == 0 {
		return "", fmt.Errorf("the image is %s, with %d bytes", image.Status, image.Size)
	}
	return fmt.Sprintf("an image of %.1f MiB", float64(image.Size)/(1<<20)), g.checkActiveOn(ctx, g.home.Name)
}

// route returns the guest's present host, and the other one.
func (g *guest) route(ctx context.Context) (from, to string, _ error) {
	status, from, err := g.locate(ctx)
	switch {
	case err != nil:
		return "", "", err
	case g.peer.status[stepBoot] == Failed:
		return "", "", skip(g.peer.home.Name + " has not booted an instance")
	case status != "ACTIVE" && g.status[stepCold] == Failed:
		return "", "", skip("the cold migration has left the instance " + status)
	case from == g.home.Name:
		return from, g.peer.home.Name, g.whyAlone()
	}
	return from, g.home.Name, nil
}

// migrate moves the guest to the other host, and checks that it has all that it had before.
func (g *guest) migrate(ctx context.Context, live bool, move func(to string) error) (string, error) {
	from, to, err := g.route(ctx)
	var before facts
	if err == nil && g.whySilent() == nil {
		before, err = g.watch(ctx, func(facts) bool { return true })
	}
	if err != nil {
		return "", err
	}
	route := "from " + from + " to " + to
	if err := move(to); err != nil {
		return "", fmt.Errorf("%s: %w", route, err)
	}
	if err := g.checkActiveOn(ctx, to); err != nil || before == nil {
		return route + "; not checked inside the guest", err
	}
	after, ok, err := g.expect(ctx, func(after facts) bool { return g.loss(live, before, after) == "" })
	if err != nil || ok {
		return route + ": the guest has lost nothing", err
	}
	return "", &failure{text: route + ": the guest " + g.loss(live, before, after),
		cause: to + " cannot give the guest all that " + from + " did",
		cure:  "run `kilonova operator selftest -host " + to + "`; if only migrations fail, report a bug"}
}

// loss says what a guest has lost by a migration, or returns "".
func (g *guest) loss(live bool, before, after facts) string {
	// During a cold migration the peer reboots too.
	hasPeer := live && g.passed(stepPacket) && g.peer.status[stepCold] != Failed
	hasFloatingIP := g.passed(stepFloatingIP) && g.peer.status[stepFloatingIP] != Failed
	switch {
	case live && after["boot"] != before["boot"]:
		return "has restarted"
	case !live && after["boot"] <= before["boot"]: // it counts its boots in a file
		return "has lost the files on its disk"
	case g.passed(stepVolume) && after["volume"] == 0:
		return "cannot read its volume"
	case hasPeer && after["packet"] == 0:
		return "cannot reach its peer"
	case hasFloatingIP && !usesFloatingIP(after):
		return "has lost its floating IP"
	}
	return ""
}

func (g *guest) migrateCold(ctx context.Context) (string, error) {
	return g.migrate(ctx, false, func(to string) error {
		if err := g.act(ctx, "migrate", object{"host": to}, nil); err != nil {
			return err
		}
		return g.act(ctx, "confirmResize", nil, nil)
	})
}

var (
	aboutCertificates = lazyregexp.New(`(?i)certificate|\.pem|/pki/|x509|TLS (handshake|session)`)
	aboutTLSPort      = lazyregexp.New(`:16514\b`)
)

func (g *guest) migrateLive(ctx context.Context) (string, error) {
	text, err := g.migrate(ctx, true, func(to string) error {
		return g.act(ctx, "os-migrateLive", object{"host": to, "block_migration": "auto"}, nil)
	})
	const manual = `"TLS between hosts" on the manual's page about libvirt`
	switch {
	case err == nil || g.home.Driver != "libvirt":
	case aboutCertificates().MatchString(err.Error()):
		err = &failure{text: err.Error(), cause: "a host lacks valid certificates for migration",
			cure: "give each host its certificates; see " + manual}
	case aboutTLSPort().MatchString(err.Error()):
		err = &failure{text: err.Error(),
			cause: "libvirtd on the destination lacks its certificates and does not listen, or TCP 16514 is closed",
			cure:  "see " + manual + ", and open TCP 16514 and 49152 to 49215 between the hosts"}
	}
	return text, err
}

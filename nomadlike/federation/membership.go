package federation

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Any is the name that stands for whichever region has room.
const Any = "any"

// token is the content of a region's token.
type token struct {
	Secret  string   `json:"s"`
	Pin     string   `json:"ca"` // fingerprint of the CA's certificate; "" without TLS
	Servers []string `json:"a"`  // RPC addresses
}

const tokenPrefix = "knregion1."

var nameForm = lazyregexp.New(`^[A-Za-z0-9]([A-Za-z0-9_-]{0,62}[A-Za-z0-9])?$`)

func checkName(name string) error {
	if !nameForm.MatchString(name) || name == Any {
		return structs.Errorf(structs.KindInvalid, "invalid region %.80q (want up to 64 letters, digits, dashes and "+
			"underscores, and not %q)", name, Any)
	}
	return nil
}

// cleanURL returns scheme://host, and refuses a URL with other parts.
func cleanURL(text string) (string, error) {
	u, err := url.Parse(strings.TrimSuffix(text, "/"))
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" ||
		*u != (url.URL{Scheme: u.Scheme, Host: u.Host}) || len(text) > 255 {
		return "", structs.Errorf(structs.KindInvalid, "invalid URL (want the scheme, host and port at which users "+
			"reach the region, for example https://west.example:4746)")
	}
	return u.String(), nil
}

// own returns the record with which this region founds or joins a federation.
func (f *Federation) own(st state.Reader, address string) (r regions.Region, err error) {
	r = f.describe()
	r.ClusterID = settings.GetClusterSettings(st).ClusterID
	if address != "" {
		if r.URL, err = cleanURL(address); err != nil {
			return r, err
		}
	} else if old := regions.Get(st, r.Name); old != nil {
		r.URL = old.URL
	}
	switch addr, _ := netip.ParseAddrPort(f.cfg.RPCAddr); {
	case r.Name != regions.Own(st):
		return r, structs.Errorf(structs.KindConflict, "the cluster was founded as region %s, and this server has "+
			"the setting region = %q (want the same, or a new cluster with an empty data directory)",
			regions.Own(st), r.Name)
	case r.URL == "":
		return r, structs.Errorf(structs.KindInvalid, "the URL of region %s is missing (want -url with the address "+
			"at which users reach it)", r.Name)
	case f.cfg.TLS == nil && !addr.Addr().IsLoopback():
		return r, structs.Errorf(structs.KindConflict, "regions need TLS for RPC, except on a loopback address")
	}
	return r, checkName(r.Name)
}

func newKey() []byte {
	key := make([]byte, 32)
	_, _ = rand.Read(key) // crypto/rand never fails
	return key
}

// CreateToken returns a token with which a cluster joins as the named region, and its end. The first one makes this
// region the authoritative one. address is this region's URL; later it may be "".
func (f *Federation) CreateToken(ctx context.Context, name, address string, ttl time.Duration) (string, structs.Time,
	error) {
	st, err := f.core.Read(ctx)
	if err != nil {
		return "", 0, err
	}
	own, err := f.own(st, address)
	if err = cmp.Or(checkName(name), err); err != nil {
		return "", 0, err
	}
	t := token{Secret: rand.Text()}
	_, t.Pin = f.cfg.TLS.CAs()
	for _, s := range own.Servers {
		t.Servers = append(t.Servers, s.RPC)
	}
	req := &regions.TokenCreateRequest{Now: now(), Own: own,
		Token: regions.Token{Hash: rpc.Fingerprint([]byte(t.Secret)), Region: name, ExpiresAt: now().Add(ttl)},
		Federation: regions.Federation{ID: nomadlike.NewUUID(), GossipKey: newKey(), Keystone: f.cfg.Keystone,
			Version: regions.Version{Epoch: 1, Authority: own.Name}}}
	if _, err := regions.TokenCreate.Propose(ctx, f.core, req); err != nil {
		return "", 0, err
	}
	data, _ := json.Marshal(t) // of strings
	return tokenPrefix + base64.RawURLEncoding.EncodeToString(data), req.Token.ExpiresAt, nil
}

// SetURL changes the address at which users reach a region.
func (f *Federation) SetURL(ctx context.Context, name, address string) (err error) {
	r := regions.Region{Name: name}
	if r.URL, err = cleanURL(address); err == nil {
		_, err = regions.Update.Propose(ctx, f.core, &regions.UpdateRequest{Region: r})
	}
	return err
}

type joinRequest struct {
	Secret    string            `codec:"secret"`
	Applicant regions.Applicant `codec:"applicant"`
	// AsksRemoval makes it a question for answerRemoval, which needs no secret.
	AsksRemoval bool `codec:"asks_removal,omitempty"`
	// Rejoin, if set, makes the request a question: would the applicant lose projects if it joined again?
	Rejoin *rejoin `codec:"rejoin,omitempty"`
}

// copyTimeout is how long Join and Promote wait for the identities.
const copyTimeout = 2 * time.Minute

// Join makes this cluster a region of the token's federation, and waits for the identities. It may be repeated.
func (f *Federation) Join(ctx context.Context, text, address string) error {
	var t token
	encoded, ok := strings.CutPrefix(strings.TrimSpace(text), tokenPrefix)
	data, err := base64.RawURLEncoding.DecodeString(encoded)
	if !ok || err != nil || json.Unmarshal(data, &t) != nil || len(t.Servers) == 0 {
		return structs.Errorf(structs.KindInvalid,
			"invalid token (want the whole line that `kilonova region token create` prints)")
	}
	if (t.Pin == "") != (f.cfg.TLS == nil) {
		return structs.Errorf(structs.KindConflict, "only one of the clusters has TLS for RPC (want both)")
	}
	st, err := f.core.Read(ctx)
	if err != nil {
		return err
	}
	req := &joinRequest{Secret: t.Secret,
		Applicant: regions.Applicant{Keystone: f.cfg.Keystone, Federation: regions.Heritage(st)}}
	if joined(st) {
		req.Applicant.Version = regions.GetFederation(st).Version
	}
	if req.Applicant.Region, err = f.own(st, address); err != nil {
		return err
	}
	var admitted *regions.JoinRequest
	for _, addr := range t.Servers {
		admitted, err = f.apply(ctx, addr, t.Pin, *req)
		if !structs.IsKind(err, structs.KindUnavailable) && !structs.IsKind(err, structs.KindTimeout) {
			break
		}
	}
	if err != nil {
		return err
	}
	version := admitted.Federation.Version
	if _, err := regions.Join.Propose(ctx, f.core, admitted); err != nil {
		return err
	}
	f.logger.Info("joined a federation", "authoritative", version.Authority)
	ctx, cancel := context.WithTimeout(ctx, copyTimeout)
	defer cancel()
	if f.awaitVersion(ctx, version) != nil {
		return structs.Errorf(structs.KindTimeout, "region %s has joined, but the identities have not arrived yet: "+
			"the log of its leader says why", f.cfg.Region)
	}
	return nil
}

// rpcJoin serves callers that no record knows.
func (f *Federation) rpcJoin(ctx context.Context, req *joinRequest) (*regions.JoinRequest, error) {
	st, err := f.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	if req.AsksRemoval {
		return answerRemoval(st, &req.Applicant), nil
	}
	r := &req.Applicant.Region
	req.Applicant.Key = rpc.Fingerprint(slices.Concat(append(slices.Clone(r.CAs), []byte(r.ClusterID))...))
	admit := &regions.AdmitRequest{Applicant: req.Applicant, Hash: rpc.Fingerprint([]byte(req.Secret)), Now: now()}
	if err := admit.Check(st); err != nil { // callers without a token must not fill the log
		return nil, err
	}
	if req.Rejoin != nil {
		return &regions.JoinRequest{}, req.Rejoin.check(st, &req.Applicant)
	}
	if _, err := regions.Admit.Propose(ctx, f.core, admit); err != nil {
		return nil, err
	}
	f.logger.Info("region admitted", "region", r.Name, "url", r.URL)
	if st, err = f.core.Read(ctx); err != nil {
		return nil, err
	}
	resp := &regions.JoinRequest{Federation: *regions.GetFederation(st)}
	for r := range regions.All(st) {
		resp.Regions = append(resp.Regions, *r)
	}
	return resp, nil
}

// Promote makes this region the authoritative one. It reports whether the former one has handed over, so that no
// change is lost.
func (f *Federation) Promote(ctx context.Context) (handedOver bool, _ error) {
	st, err := f.core.Read(ctx)
	if err != nil {
		return false, err
	}
	if !joined(st) {
		return false, structs.Errorf(structs.KindConflict, "region %s has joined no others", f.cfg.Region)
	}
	former := regions.Followed(st)
	if former == "" {
		return true, nil
	}
	req := &regions.PromoteRequest{Name: f.cfg.Region, From: regions.GetFederation(st).Version.Epoch}
	server, err := f.Reach(ctx, former)
	if err == nil && regions.GetHold(st) == nil { // a held region must not take the former one's tables
		ctx, cancel := context.WithTimeout(ctx, copyTimeout)
		defer cancel()
		if err := f.checkHandOver(ctx, st, server); err != nil {
			return false, err
		}
		if _, err := Call[structs.Ack](ctx, server, "Region.HandOver", req); err != nil {
			return false, err
		}
		if f.awaitVersion(ctx, regions.Version{Epoch: req.From + 1, Authority: req.Name}) != nil {
			return false, structs.Errorf(structs.KindTimeout, "region %s has handed over, but its last changes have "+
				"not arrived yet", former)
		}
		return true, nil
	}
	switch {
	case ctx.Err() != nil:
		return false, cmp.Or(err, ctx.Err())
	case regions.CopiedAt(st) == 0 && regions.GetHold(st) == nil: // a former authority has made no copy
		return false, structs.Errorf(structs.KindConflict, "%w, and this region has never had its identities", err)
	}
	if err != nil {
		if err := f.checkRemoval(ctx, st); err != nil {
			return false, err
		}
	}
	f.logger.Warn("promoting this region without the former one", "former", former, "copied_at",
		regions.CopiedAt(st).Time())
	hold := cmp.Or(regions.GetHold(st), &regions.Hold{})
	if regions.Get(st, hold.RemovedSource) != nil {
		f.logger.Warn("repeating a removal, all users must log in again", "region", hold.RemovedSource)
		req.Remove = newRemoval(hold.RemovedSource)
	}
	_, err = regions.Promote.Propose(ctx, f.core, req)
	return false, err
}

func (f *Federation) rpcHandOver(ctx context.Context, from string, req *regions.PromoteRequest) (*structs.Ack, error) {
	st, err := f.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	if err := f.checkNotDeposed(st); err != nil {
		return nil, err
	}
	req.Name, req.Now = from, now()
	_, err = regions.Promote.Propose(ctx, f.core, req)
	return &structs.Ack{}, err
}

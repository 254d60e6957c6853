// Package authority is the CA of each project: it issues and revokes certificates, and signs the CRL. Its
// functions work on the caller's project, and authorize the caller.
package authority

import (
	"cmp"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"slices"
	"strings"
	"time"
	"uuid"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/authorities"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules.
var (
	RuleShow  = policy.Define("kilonova:ca:show", policy.ReaderOrAdmin)
	RuleIssue = policy.Define("kilonova:ca:issue", policy.MemberOrAdmin)
	// A member who could name another holder could keep a certificate after leaving the project.
	ruleIssueForUser = policy.Define("kilonova:ca:issue_for_user", policy.ManagerOrAdmin)
	RuleRevoke       = policy.Define("kilonova:ca:revoke", policy.MemberOrAdmin)
	RuleDelete       = policy.Define("kilonova:ca:delete", policy.MemberOrAdmin)
)

const (
	authorityYears = 20
	// backdate makes a new certificate valid for clocks that are behind.
	backdate = time.Hour
)

// Authorize checks a rule, and that the caller has a project.
func Authorize(c policy.Caller, rule *policy.Rule) error {
	if err := c.Authorize(rule, c.Own()); err != nil || c.ProjectID != "" {
		return err
	}
	return structs.Errorf(structs.KindForbidden, "this belongs to a project (want a token for one)")
}

func read(ctx context.Context, core nomadlike.Core, c policy.Caller, rule *policy.Rule) (state.Reader, error) {
	if err := Authorize(c, rule); err != nil {
		return nil, err
	}
	return core.Read(ctx)
}

// Show returns the CA.
func Show(ctx context.Context, core nomadlike.Core, c policy.Caller) (*authorities.Authority, error) {
	r, err := read(ctx, core, c, RuleShow)
	if err != nil {
		return nil, err
	}
	if a := authorities.Get(r, c.ProjectID); a != nil {
		return a, nil
	}
	return nil, structs.Errorf(structs.KindNotFound, "the project has no CA: it gets one with its first certificate")
}

// Certificates returns those that the CA has issued, oldest first.
func Certificates(ctx context.Context, core nomadlike.Core, c policy.Caller) ([]*authorities.Certificate, error) {
	r, err := read(ctx, core, c, RuleShow)
	if err != nil {
		return nil, err
	}
	return slices.SortedStableFunc(authorities.Certificates(r, c.ProjectID),
		func(a, b *authorities.Certificate) int { return cmp.Compare(a.CreatedAt, b.CreatedAt) }), nil
}

// Certificate returns one that the CA has issued.
func Certificate(ctx context.Context, core nomadlike.Core, c policy.Caller,
	id string) (*authorities.Certificate, error) {
	r, err := read(ctx, core, c, RuleShow)
	if err != nil {
		return nil, err
	}
	return find(r, c, id)
}

func find(r state.Reader, c policy.Caller, id string) (*authorities.Certificate, error) {
	if found := authorities.GetCertificate(r, c.ProjectID, strings.ToLower(id)); found != nil {
		return found, nil
	}
	return nil, structs.Errorf(structs.KindNotFound, "the project's CA has no certificate %s", id)
}

// Issue signs a certificate, and returns it with the PEM of the CA. The first one makes the CA.
func Issue(ctx context.Context, core nomadlike.Core, c policy.Caller,
	req Request) (_ *authorities.Certificate, root string, err error) {
	if err := Authorize(c, RuleIssue); err != nil {
		return nil, "", err
	}
	id, now := uuid.NewV4(), core.WallClock().Now()
	_, trusted := core.WallClock().Trusted()
	template, err := req.template(now)
	if err != nil {
		return nil, "", err
	}
	template.SerialNumber, template.Subject.Organization = serial(id), []string{string(c.ProjectID)}
	issued, err := fsm.Retry(ctx, core, func(r state.Reader) (*authorities.Certificate, error) {
		holder, err := holderOf(ctx, r, c, req)
		if err != nil {
			return nil, err
		}
		s, entry, err := signerFor(r, c.ProjectID, now)
		if err != nil {
			return nil, err
		}
		if template.NotAfter.After(s.root.NotAfter) {
			return nil, invalid("the project's CA ends on %s (want fewer days, or a new CA)",
				s.root.NotAfter.Format(time.DateOnly))
		}
		der, err := x509.CreateCertificate(rand.Reader, template, s.root, req.PublicKey, s.key)
		if err != nil {
			return nil, invalid("the certificate cannot be made: %v", err)
		}
		issued := authorities.Certificate{ProjectID: c.ProjectID, ID: id.String(), Name: req.Name,
			Usage: cmp.Or(req.Usage, authorities.Client), UserID: holder, DER: der, CreatedAt: structs.TimeOf(now),
			NotAfter: structs.TimeOf(template.NotAfter)}
		root = entry.PEM
		_, err = authorities.Issue.Propose(ctx, core,
			&authorities.IssueRequest{Authority: entry, Certificate: issued, KeepExpired: !trusted})
		return &issued, err
	})
	return issued, root, err
}

// Revoke puts a certificate into the CRL, unless it is there.
func Revoke(ctx context.Context, core nomadlike.Core, c policy.Caller, id string) error {
	if err := Authorize(c, RuleRevoke); err != nil {
		return err
	}
	_, err := fsm.Retry(ctx, core, func(r state.Reader) (none fsm.None, err error) {
		target, err := find(r, c, id)
		if err != nil || target.RevokedAt != 0 {
			return none, err
		}
		return none, revoke(ctx, core, r, target)
	})
	return err
}

// revoke signs the CRL that follows the one in r, with target in it. The error is structs.IsChanged if r is outdated.
func revoke(ctx context.Context, p fsm.Proposer, r state.Reader, target *authorities.Certificate) error {
	a, now := authorities.Get(r, target.ProjectID), structs.TimeOf(time.Now())
	s, err := load(a)
	if err != nil {
		return err
	}
	var revoked []x509.RevocationListEntry
	for one := range authorities.Certificates(r, a.ProjectID) {
		if one.RevokedAt != 0 || one.ID == target.ID {
			revoked = append(revoked, x509.RevocationListEntry{SerialNumber: serial(uuid.MustParse(one.ID)),
				RevocationTime: cmp.Or(one.RevokedAt, now).Time()})
		}
	}
	req := &authorities.RevokeRequest{ProjectID: a.ProjectID, ID: target.ID, CRLNumber: a.CRLNumber + 1, Now: now}
	req.CRL, err = s.crl(req.CRLNumber, revoked, now.Time())
	if err != nil {
		return err
	}
	_, err = authorities.Revoke.Propose(ctx, p, req)
	return err
}

// Delete removes the CA with its certificates, if there is one.
func Delete(ctx context.Context, core nomadlike.Core, c policy.Caller) error {
	if err := Authorize(c, RuleDelete); err != nil {
		return err
	}
	_, err := authorities.Delete.Propose(ctx, core, &authorities.ProjectRequest{ProjectID: c.ProjectID})
	return err
}

func serial(id uuid.UUID) *big.Int { return new(big.Int).SetBytes(id[:]) }

// PEM returns a certificate in that form.
func PEM(der []byte) string { return encode("CERTIFICATE", der) }

// KeyPEM returns a private key that this program has generated, in the form of PKCS #8.
func KeyPEM(key crypto.Signer) string {
	der, _ := x509.MarshalPKCS8PrivateKey(key) // it knows their types
	return encode("PRIVATE KEY", der)
}

func encode(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}

type signer struct {
	root *x509.Certificate
	key  crypto.Signer
}

func load(a *authorities.Authority) (s signer, err error) {
	key, err := x509.ParsePKCS8PrivateKey(a.Key)
	if err != nil {
		return s, err
	}
	block, _ := pem.Decode([]byte(a.PEM))
	s.key = key.(crypto.Signer)
	s.root, err = x509.ParseCertificate(block.Bytes)
	return s, err
}

// signerFor returns the project's CA or a new one, and what an authorities.IssueRequest has of it.
func signerFor(r state.Reader, p structs.ProjectID, now time.Time) (s signer, entry authorities.Authority, err error) {
	if a := authorities.Get(r, p); a != nil {
		s, err = load(a)
		return s, authorities.Authority{PEM: a.PEM}, err
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return s, entry, err
	}
	root := &x509.Certificate{Subject: pkix.Name{Organization: []string{string(p)}, CommonName: "Kilonova project CA"},
		NotBefore: now.Add(-backdate), NotAfter: now.AddDate(authorityYears, 0, 0), IsCA: true, MaxPathLenZero: true,
		BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign}
	der, err1 := x509.CreateCertificate(rand.Reader, root, root, key.Public(), key)
	private, err2 := x509.MarshalPKCS8PrivateKey(key)
	if err := cmp.Or(err1, err2); err != nil {
		return s, entry, err
	}
	entry = authorities.Authority{ProjectID: p, Key: private, PEM: PEM(der), CRLNumber: 1}
	if s, err = load(&entry); err == nil {
		entry.CRL, err = s.crl(entry.CRLNumber, nil, now)
	}
	return s, entry, err
}

// crl signs a list that lasts as long as the CA: nothing signs it again before the next revocation.
func (s signer) crl(number int64, revoked []x509.RevocationListEntry, now time.Time) (string, error) {
	der, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{Number: big.NewInt(number),
		ThisUpdate: now.Add(-backdate), NextUpdate: s.root.NotAfter, RevokedCertificateEntries: revoked}, s.root, s.key)
	return encode("X509 CRL", der), err
}

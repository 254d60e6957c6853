package token

import (
	"context"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// codeVersion keeps a code from being accepted as a token or a receipt; see receiptVersion.
const codeVersion = 2000

// codeSkew is how long a used code stays revoked after its expiry, for servers whose clocks are behind.
const codeSkew = time.Hour

// code is a secret that can be redeemed once. It is encrypted with the token keys and encoded as an
// array: append fields only.
type code struct {
	//lint:ignore U1000 the codec reads it
	_struct   struct{} `codec:",toarray"`
	Version   int
	Audit     []byte
	Secret    string
	ExpiresAt int64
}

// IssueCode returns a code for which any server returns the secret once, within life. It stores
// nothing.
func (a *Authenticator) IssueCode(secret string, life time.Duration) (string, error) {
	c := code{Version: codeVersion, Audit: packAudit(newAuditID()), Secret: secret,
		ExpiresAt: int64(structs.TimeOf(a.now()).Add(life))}
	var msg []byte
	if err := codec.NewEncoderBytes(&msg, payloadHandle).Encode(&c); err != nil {
		return "", structs.Errorf(structs.KindInternal, "encode code: %w", err)
	}
	return a.seal(a.core.Stale(), msg)
}

// RedeemCode returns the secret of a code, or identity.ErrUnauthorized if the code is invalid,
// expired or used. Of concurrent calls at most one succeeds.
func (a *Authenticator) RedeemCode(ctx context.Context, text string) (string, error) {
	if err := a.core.Synced(ctx); err != nil {
		return "", err
	}
	st := a.core.Stale()
	var c code
	if codec.NewDecoderBytes(unseal(st, text), payloadHandle).Decode(&c) != nil || c.Version != codeVersion {
		return "", errInvalid
	}
	id, expires := unpackAudit(c.Audit), structs.Time(c.ExpiresAt)
	if expires <= structs.TimeOf(a.now()) || identities.Revoked(st, id) {
		return "", errInvalid
	}
	if _, err := identities.TokenRevoke.Propose(ctx, a.core, &identities.TokenRevokeRequest{
		Revocation: identities.Revocation{AuditID: id, ExpiresAt: expires.Add(codeSkew)}}); err != nil {
		return "", err
	}
	st, err := a.core.Read(ctx)
	if err != nil {
		return "", err
	}
	// A revocation that was written twice shows that another call has passed the check above, too.
	for r := range identities.Revocations(st) {
		if r.AuditID == id && r.CreateIndex == r.ModifyIndex {
			return c.Secret, nil
		}
	}
	return "", errInvalid
}

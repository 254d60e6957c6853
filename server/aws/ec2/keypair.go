package ec2

import (
	"crypto"
	"crypto/ed25519"
	"crypto/md5" //nolint:gosec // AWS's fingerprints
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha1" //nolint:gosec // AWS's fingerprints
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"iter"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"

	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
)

func keyID(k *instances.Keypair) string { return fmt.Sprintf("key-%017x", k.ID) }

func ownKeys(c *call) iter.Seq[*instances.Keypair] {
	return instances.Keypairs(c.state(), c.caller.UserID)
}

var keypairs = newKind(kind[instances.Keypair]{prefix: "key", resourceType: "key-pair", errorName: "KeyPair",
	table: "keypairs", format: keyID, all: ownKeys,
	visible: func(_ *call, k *instances.Keypair) bool { return k.Type == "ssh" },
	key:     func(k *instances.Keypair) []string { return []string{string(k.UserID), k.Name} },
	lookup: func(c *call, id string) *instances.Keypair {
		for k := range ownKeys(c) {
			if keyID(k) == id {
				return k
			}
		}
		return nil
	}})

func keypairByName(c *call, name string) (*instances.Keypair, error) {
	if k := instances.GetKeypair(c.state(), c.caller.UserID, name); k != nil && keypairs.visible(c, k) {
		return k, nil
	}
	return nil, refuse("InvalidKeyPair.NotFound", "The key pair '%s' does not exist", name)
}

type keyView struct {
	ID          string `xml:"keyPairId" filter:"key-pair-id"`
	Name        string `xml:"keyName" filter:"key-name"`
	Fingerprint string `xml:"keyFingerprint" filter:"fingerprint"`
	Type        string `xml:"keyType,omitempty" filter:"key-type"`
	CreateTime  string `xml:"createTime"`
	PublicKey   string `xml:"publicKey,omitempty"`
	Material    string `xml:"keyMaterial,omitempty"`
	tagged
}

func colons(sum []byte) string { return strings.ReplaceAll(fmt.Sprintf("% x", sum), " ", ":") }

func viewKey(c *call, k *instances.Keypair) keyView {
	v := keyView{ID: keyID(k), Name: k.Name, Fingerprint: k.Fingerprint, CreateTime: timestamp(k.CreatedAt),
		tagged: keypairs.tagsOf(c, k)}
	switch public, _, _, _, err := ssh.ParseAuthorizedKey([]byte(k.PublicKey)); {
	case err != nil: // Compute takes more types of key, which keep its fingerprint
	case public.Type() == ssh.KeyAlgoED25519:
		sum := sha256.Sum256(public.Marshal())
		v.Type, v.Fingerprint = "ed25519", base64.StdEncoding.EncodeToString(sum[:])
	case public.Type() == ssh.KeyAlgoRSA:
		der, _ := x509.MarshalPKIXPublicKey(public.(ssh.CryptoPublicKey).CryptoPublicKey()) // it knows RSA

		sum := md5.Sum(der) //nolint:gosec // see the import
		v.Type, v.Fingerprint = "rsa", colons(sum[:])
	}
	if d := ec2s.GetKeyDigest(c.state(), k); d != nil {
		v.Fingerprint = d.Fingerprint
	}
	return v
}

var keyName = lazyregexp.New(`^[!-~]([ -~]{0,253}[!-~])?$`)

func addKey(c *call, name, public string, specs tagSpecifications) ([]string, error) {
	if !keyName.MatchString(name) || strings.Contains(name, "/") {
		return nil, invalid("Invalid KeyName %q (want up to 255 printable ASCII characters, without /).", name)
	}
	k, _, err := c.Compute.CreateKeypair(c.ctx, c.caller, compute.KeypairSpec{Name: name, PublicKey: &public})
	if err != nil {
		return nil, err
	}
	return keypairs.created(c, k, specs)
}

type createKeyInput struct {
	KeyName          string `form:",required"`
	KeyType          string
	KeyFormat        string `only:"pem" lacks:"ppk"`
	TagSpecification tagSpecifications

	private string
}

func createKey(c *call, in *createKeyInput) ([]string, error) {
	var key crypto.Signer
	var block *pem.Block
	var err error
	switch in.KeyType {
	case "", "rsa":
		var k *rsa.PrivateKey
		if k, err = rsa.GenerateKey(rand.Reader, 2048); err == nil {
			key, block = k, &pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(k)}
		}
	case "ed25519":
		if _, key, err = ed25519.GenerateKey(nil); err == nil {
			block, err = ssh.MarshalPrivateKey(key, "")
		}
	default:
		err = invalid("Invalid KeyType %q (want rsa or ed25519).", in.KeyType)
	}
	if err != nil {
		return nil, err
	}
	in.private = string(pem.EncodeToMemory(block))
	public, _ := ssh.NewPublicKey(key.Public()) // it knows both types
	ids, err := addKey(c, in.KeyName, strings.TrimSpace(string(ssh.MarshalAuthorizedKey(public))), in.TagSpecification)
	if err == nil && public.Type() == ssh.KeyAlgoRSA {
		der, _ := x509.MarshalPKCS8PrivateKey(key)
		sum := sha1.Sum(der) //nolint:gosec // see the import
		_, err = ec2s.KeyDigestSet.Propose(c.ctx, c.Core, &ec2s.KeyDigest{UserID: c.caller.UserID, Name: in.KeyName,
			Fingerprint: colons(sum[:])})
	}
	return ids, err
}

func showKey(c *call, name, private string) (keyView, error) {
	k, err := keypairByName(c, name) // the state machine has chosen its id
	if err != nil {
		return keyView{}, err
	}
	v := viewKey(c, k)
	v.Material = private
	return v, nil
}

type importKeyInput struct {
	KeyName           string `form:",required"`
	PublicKeyMaterial string `form:",required"`
	TagSpecification  tagSpecifications
}

func importKey(c *call, in *importKeyInput) ([]string, error) {
	public, err := base64.StdEncoding.DecodeString(in.PublicKeyMaterial)
	if err != nil {
		return nil, refuse("InvalidKey.Format", "PublicKeyMaterial is not in base64.")
	}
	return addKey(c, in.KeyName, string(public), in.TagSpecification)
}

type keyDeleted struct {
	done
	ID string `xml:"keyPairId,omitempty"`
}

func deleteKey(c *call, in *struct{ KeyName, KeyPairID string }) (out keyDeleted, _ error) {
	if in.KeyPairID != "" {
		k, err := keypairs.find(c, in.KeyPairID)
		if err != nil {
			return out, err
		}
		if in.KeyName != "" && in.KeyName != k.Name {
			return out, combination("The key pair '%s' has another name than '%s'.", in.KeyPairID, in.KeyName)
		}
		in.KeyName = k.Name
	}
	if in.KeyName == "" {
		return out, missing("KeyName or KeyPairId")
	}
	k, err := keypairByName(c, in.KeyName)
	if err != nil {
		return keyDeleted{done: done{true}}, nil // as in AWS
	}
	return keyDeleted{done{true}, keyID(k)}, c.Compute.DeleteKeypair(c.ctx, c.caller, c.caller.UserID, in.KeyName)
}

type keyList struct {
	Keys []keyView `xml:"keySet>item"`
	paged
}

func describeKeys(c *call, in *struct {
	listing
	KeyName, KeyPairID []string
	IncludePublicKey   bool
}) (out keyList, err error) {
	ids := slices.Clone(in.KeyPairID)
	for _, name := range in.KeyName {
		k, err := keypairByName(c, name)
		if err != nil {
			return out, err
		}
		ids = append(ids, keyID(k))
	}
	out.Keys, out.paged, err = describe(c, keypairs, ids, in.listing, func(c *call, k *instances.Keypair) keyView {
		v := viewKey(c, k)
		if in.IncludePublicKey {
			v.PublicKey = k.PublicKey
		}
		return v
	})
	return out, err
}

func init() {
	create("CreateKeyPair", compute.RuleCreateKeypair, createKey,
		func(c *call, in *createKeyInput, _ []string) (keyView, error) {
			return showKey(c, in.KeyName, in.private)
		}).
		on(structs.KindConflict, "InvalidKeyPair.Duplicate").on(structs.KindQuota, "KeyPairLimitExceeded")
	create("ImportKeyPair", compute.RuleCreateKeypair, importKey,
		func(c *call, in *importKeyInput, _ []string) (keyView, error) { return showKey(c, in.KeyName, "") }).
		on(structs.KindConflict, "InvalidKeyPair.Duplicate").on(structs.KindQuota, "KeyPairLimitExceeded").
		on(structs.KindInvalid, "InvalidKey.Format")
	write("DeleteKeyPair", compute.RuleDeleteKeypair, deleteKey)
	read("DescribeKeyPairs", compute.RuleListKeypairs, describeKeys).
		differs("Key pairs belong to a user, not a project.")
}

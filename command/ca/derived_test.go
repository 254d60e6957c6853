package ca

import (
	"crypto/x509"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestDerivedAuthoritiesAgreeAndStayApart(t *testing.T) {
	t.Parallel()
	root, pair, err := New("test", 48*time.Hour)
	require.NoError(t, err)
	derive := func(purpose string) *Authority { // as another server
		loaded, err := Load(pair)
		require.NoError(t, err)
		derived, err := loaded.Derive(purpose)
		require.NoError(t, err)
		return derived
	}
	key, err := NewKey()
	require.NoError(t, err)
	der, err := NewCSR(key)
	require.NoError(t, err)
	csr, err := ParseCSR(der)
	require.NoError(t, err)
	der, err = derive("a").SignEnd(Accepting, "host", csr, []string{"192.0.2.1"}, time.Hour)
	require.NoError(t, err)
	cert, err := x509.ParseCertificate(der)
	require.NoError(t, err)

	require.NoError(t, cert.CheckSignatureFrom(derive("a").Certificate()))
	require.Error(t, cert.CheckSignatureFrom(derive("b").Certificate()))
	require.Error(t, cert.CheckSignatureFrom(root.Certificate()))
	require.Equal(t, []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}, cert.ExtKeyUsage)
}

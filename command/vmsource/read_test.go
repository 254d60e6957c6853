package vmsource

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"libvirt.org/go/libvirtxml"
)

func TestDescriptorWithManyTagsIsRefused(t *testing.T) {
	t.Parallel()
	text := "<domain><devices>" + strings.Repeat("<disk/>", 500_000) + "</devices></domain>"
	require.ErrorContains(t, decodeXML([]byte(text), &libvirtxml.Domain{}), "too many XML tags")
}

package wmi

import "strings"

var (
	quoted = strings.NewReplacer(`\`, `\\`, `'`, `\'`)
	plain  = strings.NewReplacer(`[`, `[[]`, `%`, `[%]`, `_`, `[_]`)
)

// Quote returns text as a string literal of WQL.
func Quote(text string) string { return "'" + quoted.Replace(text) + "'" }

// Prefix returns the operand of LIKE that matches all values that begin with text.
func Prefix(text string) string { return Quote(plain.Replace(text) + "%") }

// Contains returns the operand of LIKE that matches all values that have text in them.
func Contains(text string) string { return Quote("%" + plain.Replace(text) + "%") }

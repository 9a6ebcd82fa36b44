package redact

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"regexp"
	"strings"
)

// Hidden is the placeholder that replaces a secret.
const Hidden = "(hidden)"

const (
	minSecret = 4       // minimum length of a secret; shorter ones would match everywhere
	minName   = 3       // minimum length of a name to recognize in free text
	maxNames  = 200_000 // bounds the memory used for recognizing names
)

var (
	// userinfo matches the user and the password in a URL.
	userinfo = regexp.MustCompile(`(://)[^/\s"'@]+@`)
	bearer   = regexp.MustCompile(`(?i)\b(bearer|basic) +[-A-Za-z0-9._~+/=]+`)
	jwt      = regexp.MustCompile(`eyJ[-\w]+\.[-\w]+\.[-\w]*`)
	quoted   = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)
	label    = regexp.MustCompile(`\w+=` + quoted.String())
	word     = regexp.MustCompile(`[^\s"'(),;=\[\]{}]+`)
)

// A Redactor removes secrets and names. It is not safe for concurrent use.
type Redactor struct {
	key       []byte
	keepNames bool
	secrets   []string
	names     map[string]struct{}
}

// New returns a Redactor. Redactors with the same key hash a name to the same value. If key is empty,
// a random key is used. If keepNames is true, names are not redacted.
func New(key []byte, keepNames bool) *Redactor {
	if len(key) == 0 {
		key = []byte(rand.Text())
	}
	return &Redactor{key: key, keepNames: keepNames, names: make(map[string]struct{})}
}

// AddSecrets registers strings that must be removed wherever they appear.
func (r *Redactor) AddSecrets(secrets ...string) {
	for _, s := range secrets {
		if s = strings.TrimSpace(s); len(s) >= minSecret {
			r.secrets = append(r.secrets, s)
		}
	}
}

// AddNames registers names to redact in free text.
func (r *Redactor) AddNames(names ...string) {
	for _, name := range names {
		if len(name) >= minName && len(r.names) < maxNames && !r.keepNames {
			r.names[name] = struct{}{}
		}
	}
}

// Except unregisters names, such as node names, so that they are not redacted in free text.
func (r *Redactor) Except(names ...string) {
	for _, name := range names {
		delete(r.names, name)
	}
}

// Name returns the hash of a name.
func (r *Redactor) Name(name string) string {
	if r.keepNames || name == "" {
		return r.Secrets(name)
	}
	mac := hmac.New(sha256.New, r.key)
	mac.Write([]byte(name))
	return "name-" + hex.EncodeToString(mac.Sum(nil)[:6])
}

// Secrets returns text with all secrets removed.
func (r *Redactor) Secrets(text string) string {
	for _, s := range r.secrets {
		text = strings.ReplaceAll(text, s, Hidden)
	}
	text = userinfo.ReplaceAllString(text, "${1}"+Hidden+"@")
	text = jwt.ReplaceAllString(text, Hidden)
	return bearer.ReplaceAllString(text, "$1 "+Hidden)
}

// Text returns free text with all secrets and all recognized names removed.
func (r *Redactor) Text(text string) string {
	text = r.Secrets(text)
	if r.keepNames {
		return text
	}
	text = quoted.ReplaceAllStringFunc(text, func(s string) string { return `"` + r.Name(s[1:len(s)-1]) + `"` })
	return word.ReplaceAllStringFunc(text, func(s string) string {
		bare := strings.TrimRight(s, ":.")
		if _, known := r.names[bare]; known {
			return r.Name(bare) + s[len(bare):]
		}
		return s
	})
}

// Metrics redacts metrics in the Prometheus text format. It removes secrets, and the names in labels.
func (r *Redactor) Metrics(text string) string {
	if !r.keepNames {
		unescape := strings.NewReplacer(`\\`, `\`, `\"`, `"`, `\n`, "\n")
		text = label.ReplaceAllStringFunc(text, func(s string) string {
			key, value, _ := strings.Cut(s[:len(s)-1], `="`)
			if key == "channel" || key == "client" && value != "cluster" {
				return key + `="` + r.Name(unescape.Replace(value)) + `"`
			}
			return s
		})
	}
	return r.Secrets(text)
}

package admin

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"

	"github.com/spf13/cobra"

	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/platform/durable"
)

// tokenBytes is the number of random bytes in a token.
const tokenBytes = 32

func tokenCommand(a *app.App) *cobra.Command {
	group := &cobra.Command{
		Use:     "token",
		Short:   "Generate authentication tokens",
		Example: `  coordctl token new deployer.token`,
		Args:    app.UnknownCommand,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	group.AddCommand(&cobra.Command{
		Use:   "new FILE",
		Short: "Write a new token to a file and print its SHA-256 hash",
		Long: `Write a random token to FILE and print the token's SHA-256 hash. FILE must not exist yet.
Add the hash to coordd's credentials file. FILE contains the only copy of the token. Pass
the file to the client as follows:

  coordctl      --token-file FILE, COORD_TOKEN_FILE=FILE, or its content in COORD_TOKEN
  Go programs   client.WithCredentialsFile
  curl          -H "Authorization: Bearer $(cat FILE)"

Example entry for "principals" in the credentials file:

  {"name": "deployer",
   "tokens": [{"sha256": "9f86d0...", "expires": "2030-01-31T12:00:00Z"}],
   "rules": [{"kind": "lock", "name": "deploy/*", "verbs": ["read", "acquire"]}]}`,
		Example:     `  coordctl token new deployer.token`,
		Annotations: map[string]string{app.NeedsNoCluster: ""},
		Args:        app.ArgRange(1, 1),
		RunE:        func(_ *cobra.Command, args []string) error { return newToken(a, args[0]) },
	})
	return group
}

type tokenJSON struct {
	SHA256 string `json:"sha256"`
}

func newToken(a *app.App, path string) error {
	secret := make([]byte, tokenBytes)
	_, _ = rand.Read(secret) // never fails
	token := base64.RawURLEncoding.EncodeToString(secret)
	sum := sha256.Sum256([]byte(token))
	if err := durable.CreateFile(path, []byte(token+"\n")); err != nil {
		fail := &app.Failure{Action: "token new", Reason: err.Error(), Code: app.ExitFailed}
		if errors.Is(err, fs.ErrExist) {
			fail.Hint = "choose another name, or remove that file"
		}
		return fail
	}
	v := tokenJSON{hex.EncodeToString(sum[:])}
	return a.PrintResult(v, func(t *app.Table) { t.Row(fmt.Sprintf("{\"sha256\": %q}", v.SHA256)) })
}

package rights

import (
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"

	"coordd.dev/internal/server/oidc"
	"coordd.dev/internal/server/oidc/oidctest"
)

const (
	clusterURL = "https://kubernetes.default.svc"
	shopPod    = "system:serviceaccount:shop:web"

	twoClusters = `{"issuers": [
	{"name": "prod", "url": "` + clusterURL + `", "jwks_file": "prod.json", "audience": "coordd"},
	{"name": "dev", "url": "` + clusterURL + `", "jwks_file": "dev.json", "audience": "coordd"}], "principals": [
	{"name": "shop", "workloads": [{"issuer": "prod", "claims": {"sub": "system:serviceaccount:shop:*"}}]},
	{"name": "sandbox", "workloads": [{"issuer": "dev", "claims": {"sub": "system:serviceaccount:shop:*"}}]},
	{"name": "ci", "workloads": [{"issuer": "prod", "claims": {"project_id": "7", "ref": "main"}}]}]}`
)

func openTwoClusters(t *testing.T) (r *Rights, prod, dev *oidctest.Issuer) {
	dir, logger := t.TempDir(), slog.New(slog.DiscardHandler)
	prod, dev = oidctest.New(clusterURL), oidctest.New(clusterURL)
	write(t, filepath.Join(dir, "prod.json"), string(prod.JWKS()))
	write(t, filepath.Join(dir, "dev.json"), string(dev.JWKS()))
	write(t, filepath.Join(dir, "credentials.json"), twoClusters)
	keys := oidc.NewKeyring(oidc.Config{Logger: logger})
	t.Cleanup(keys.Close)
	r, err := Open(filepath.Join(dir, "credentials.json"), keys, logger)
	if err != nil {
		t.Fatal(err)
	}
	return r, prod, dev
}

func fromNow(d time.Duration) int64 { return time.Now().Add(d).Unix() }

func TestAcceptedJWTs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, prod, dev := openTwoClusters(t)
		with := func(claim string, value any) string {
			return prod.Token(shopPod, time.Hour, oidctest.Claims{claim: value})
		}
		for name, c := range map[string]struct{ token, principal string }{
			"the key selects the issuer": {dev.Token(shopPod, time.Hour, nil), "sandbox"},
			"several claims":             {prod.Token("job", time.Hour, oidctest.Claims{"project_id": "7", "ref": "main"}), "ci"},
			"audience as a string":       {with("aud", "coordd"), "shop"},
			"several audiences":          {with("aud", []string{"vault", "coordd"}), "shop"},
			"without iat":                {with("iat", nil), "shop"},
			"slow issuer clock":          {with("exp", fromNow(-59*time.Second)), "shop"},
			"fast issuer clock":          {with("nbf", fromNow(time.Minute)), "shop"},
			"maximum lifetime":           {with("exp", fromNow(24*time.Hour)), "shop"},
			"backdated, as by Entra ID":  {prod.Token(shopPod, 24*time.Hour, oidctest.Claims{"iat": fromNow(-5 * time.Minute)}), "shop"},
			"almost 8 KiB":               {with("padding", strings.Repeat("x", 5800)), "shop"},
		} {
			id, err := r.AuthenticateToken(c.token)
			if err != nil || id.Principal != c.principal {
				t.Errorf("%s: %q, %v", name, id.Principal, err)
			}
			if again, _ := r.AuthenticateToken(c.token); again != id {
				t.Errorf("%s: the token was not cached", name)
			}
		}
	})
}

func TestRejectedJWTs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, prod, dev := openTwoClusters(t)
		withAll := func(claims oidctest.Claims) string { return prod.Token(shopPod, time.Hour, claims) }
		with := func(claim string, value any) string { return withAll(oidctest.Claims{claim: value}) }
		signed := func(alg string, key any) string {
			return prod.TokenWithKey(jose.JSONWebKey{Algorithm: alg, Key: key, KeyID: prod.Key().KeyID}, shopPod, time.Hour, nil)
		}
		valid, other := strings.Split(withAll(nil), "."), strings.Split(with("sub", "other"), ".")
		for name, c := range map[string]struct{ token, want string }{
			"wrong audience":      {with("aud", "vault"), `its audience is "vault", but issuer prod requires "coordd"`},
			"wrong issuer":        {with("iss", "https://other"), `token for "` + shopPod + `" from "https://other": the credentials file does not list`},
			"unknown key":         {oidctest.New(clusterURL).Token(shopPod, time.Hour, nil), "does not publish its signing key"},
			"wrong key":           {signed("ES256", dev.Key().Key), "signature is invalid"},
			"altered claims":      {other[0] + "." + valid[1] + "." + other[2], "signature is invalid"},
			"no signature":        {valid[0] + "." + valid[1] + ".", "signature is invalid"},
			"expired":             {with("exp", fromNow(-time.Minute)), "it expired at 1999-12-31T23:59:00Z"},
			"exp of zero":         {with("exp", 0), "it expired"},
			"not yet valid":       {with("nbf", fromNow(61*time.Second)), "not valid until"},
			"issued later":        {with("iat", fromNow(61*time.Second)), "not valid until"},
			"long-lived":          {with("iat", fromNow(-24*time.Hour)), "lifetime of 25h0m0s exceeds"},
			"long-lived, no iat":  {withAll(oidctest.Claims{"iat": nil, "exp": 1e15}), "max_lifetime"},
			"without exp":         {with("exp", nil), `required claim "exp"`},
			"without iss":         {with("iss", nil), `required claim "iss"`},
			"without aud":         {with("aud", nil), `required claim "aud"`},
			"empty sub":           {with("sub", ""), `required claim "sub"`},
			"exp as text":         {with("exp", "never"), "not a well-formed JWT"},
			"none":                {base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`)) + "." + valid[1] + ".", `algorithm is "none"`},
			"HS256":               {signed("HS256", prod.JWKS()), `algorithm is "HS256"`},
			"oversized":           {with("padding", strings.Repeat("x", 6000)), "exceeds the limit of 8192"},
			"garbage":             {"first.second.third", "not a well-formed JWT"},
			"similar namespace":   {with("sub", "system:serviceaccount:shop2:web"), "no principal has a matching workload for issuer prod"},
			"one claim differs":   {withAll(oidctest.Claims{"sub": "job", "project_id": "7", "ref": "main2"}), `[project_id="7" ref="main2"]`},
			"claim is not string": {withAll(oidctest.Claims{"sub": "job", "project_id": 7, "ref": "main"}), `[project_id=(a number, not a string) ref="main"]`},
			"list claim":          {withAll(oidctest.Claims{"sub": "job", "project_id": "7", "ref": []string{"main"}}), "ref=(a list, not a string)"},
			"boolean claim":       {withAll(oidctest.Claims{"sub": "job", "project_id": "7", "ref": true}), "ref=(a boolean, not a string)"},
			"object claim":        {withAll(oidctest.Claims{"sub": "job", "project_id": "7", "ref": oidctest.Claims{}}), "ref=(an object, not a string)"},
			"missing claim":       {withAll(oidctest.Claims{"sub": "job", "project_id": ""}), `[project_id="" ref=(missing)]`},
			"two principals":      {withAll(oidctest.Claims{"project_id": "7", "ref": "main"}), "two principals, shop (line 4) and ci (line 6)"},
		} {
			id, err := r.AuthenticateToken(c.token)
			if id.Principal != "" || !strings.Contains(fmt.Sprint(err), c.want) || errors.Is(err, oidc.ErrUnavailable) {
				t.Errorf("%s: got %q, %v; want %s", name, id.Principal, err, c.want)
			}
			for part := range strings.SplitSeq(c.token, ".") {
				if part != "" && strings.Contains(fmt.Sprint(err), part[:min(len(part), 20)]) {
					t.Errorf("%s: the error quotes the token: %v", name, err)
				}
			}
		}
		if n := len(r.policy().workloads.entries); n > 0 {
			t.Errorf("%d rejected tokens were cached", n)
		}
	})
}

// Changes must reach both open streams and cached tokens.
func TestJWTRevalidation(t *testing.T) {
	edit := func(from, to string) string { return strings.ReplaceAll(twoClusters, from, to) }
	for name, c := range map[string]struct{ file, content, streamError, principal string }{
		"issuer renamed":    {"credentials.json", edit(`"prod"`, `"live"`), "<nil>", "shop"},
		"principal renamed": {"credentials.json", edit(`"shop"`, `"store"`), "different principal", "store"},
		"mapping removed":   {"credentials.json", edit(":shop:", ":store:"), "no principal", ""},
		"audience changed":  {"credentials.json", edit(`"coordd"`, `"next"`), "audience", ""},
		"skew reduced":      {"credentials.json", edit(`"url"`, `"clock_skew": "0s", "url"`), "expired", ""},
		"issuer removed":    {"credentials.json", `{}`, "does not list its issuer", ""},
		"key removed":       {"prod.json", `{"keys": []}`, "does not publish", ""},
		"key file broken":   {"prod.json", `{`, "<nil>", "shop"},
	} {
		synctest.Test(t, func(t *testing.T) {
			r, prod, _ := openTwoClusters(t)
			token := prod.Token(shopPod, 10*time.Second, nil)
			id, err := r.AuthenticateToken(token)
			if err != nil {
				t.Fatal(err)
			}
			write(t, filepath.Join(filepath.Dir(r.path), c.file), c.content)
			time.Sleep(69 * time.Second)
			if err := r.Revalidate(id); !strings.Contains(fmt.Sprint(err), c.streamError) {
				t.Errorf("%s: got %v, want %s", name, err, c.streamError)
			}
			if id, err := r.AuthenticateToken(token); id.Principal != c.principal {
				t.Errorf("%s: got %q, %v", name, id.Principal, err)
			}
			time.Sleep(time.Second)
			if _, err := r.AuthenticateToken(token); err == nil || r.Revalidate(id) == nil {
				t.Errorf("%s: the token did not expire", name)
			}
		})
	}
}

func TestListedJWTIsAStaticToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, prod, _ := openTwoClusters(t)
		cached := prod.Token(shopPod, time.Hour, nil)
		if id, err := r.AuthenticateToken(cached); id.Principal != "shop" {
			t.Fatal(id, err)
		}
		tokens := fmt.Sprintf(`"tokens": [{"sha256": %q}, {"sha256": %q}],`, hashOf("a.b.c"), hashOf(cached))
		write(t, r.path, strings.Replace(twoClusters, `"ci",`, `"ci", `+tokens, 1))
		time.Sleep(time.Second)
		for _, token := range []string{"a.b.c", cached} {
			if id, err := r.AuthenticateToken(token); id.Principal != "ci" {
				t.Error(id, err)
			}
		}
	})
}

func TestCachedJWTMustMatchInEveryPart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, prod, dev := openTwoClusters(t)
		first, second := prod.Token(shopPod, time.Hour, nil), dev.Token(shopPod, time.Minute, nil)
		for _, token := range []string{first, second} {
			if _, err := r.AuthenticateToken(token); err != nil {
				t.Fatal(err)
			}
		}
		for i, part := range []string{"header", "claims", "signature"} {
			mixed := strings.Split(first, ".")
			mixed[i] = strings.Split(second, ".")[i]
			if _, err := r.AuthenticateToken(strings.Join(mixed, ".")); err == nil {
				t.Errorf("accepted a token with the %s of another", part)
			}
		}
	})
}

func TestWorkloadCacheIsBounded(t *testing.T) {
	var c workloadCache
	for i := range 25 {
		token := fmt.Sprint("header.", strings.Repeat("x", maxCachedBytes/10), ".", i)
		if c.add(token, new(workload)); len(c.entries) > 10 || c.get(token) == nil {
			t.Fatalf("%d entries after %d tokens", len(c.entries), i)
		}
	}
}

func TestIssuersAndMappingsAreChecked(t *testing.T) {
	const (
		k8s    = `"kubernetes": true`
		github = `"url": "https://token.actions.githubusercontent.com"`
		gitlab = `"url": "https://gitlab.com"`
		other  = `"url": "https://git.example.com"`
		pod    = `"sub": "` + shopPod + `"`

		valid, unsafe, byName = "<nil> []", "unsafe mapping", "<nil> [line 1: principals[0] (p).workloads[0]: someone else can take over"
	)
	for _, c := range []struct{ issuer, claims, want string }{
		{k8s, pod, valid},
		{k8s, `"sub": "system:serviceaccount:shop:*"`, valid},
		{k8s, `"sub": "system:serviceaccount:*"`, unsafe},
		{k8s, `"namespace": "shop"`, unsafe},
		{k8s, `"sub": "system:serviceaccount:shop*"`, "ends with :* or /*"},
		{k8s, `"sub": "system:serviceaccount:*:web"`, "ends with :* or /*"},
		{github, `"repository_id": "4711", "ref": "refs/heads/*"`, valid},
		{github, `"repository_owner_id": "42"`, valid},
		{github, `"sub": "repo:acme@42/shop@4711:*"`, valid},
		{github, `"sub": "repo:acme/shop:*"`, byName},
		{github, `"repository": "acme/*"`, byName},
		{github, `"sub": "repo:*"`, unsafe},
		{github, `"sub": "repository_owner:*"`, unsafe},
		{github, `"sub": "environment:prod"`, unsafe},
		{github, `"ref": "refs/heads/main", "actor": "bot"`, unsafe},
		{github, `"job_workflow_ref": "acme/shop/*"`, unsafe},
		{github, `"repository_id": 4711`, "in quotes"},
		{`"url": "https://git.example.com/_services/token"`, `"actor": "bot"`, unsafe},
		{gitlab, `"project_id": "7", "ref_protected": "true"`, valid},
		{gitlab, `"sub": "project_path:acme/*"`, byName},
		{gitlab, `"sub": "project_path:*"`, unsafe},
		{gitlab, `"ref_protected": "true"`, unsafe},
		{other, `"sub": "spiffe://example.org/*"`, valid},
		{other, `"azp": "billing"`, valid},
		{other, ``, unsafe},
		{other, `"ref": "main", "ref_protected": "true", "sub": "project_path:*"`, unsafe},
		{other, `"sub": "system:serviceaccount:*"`, unsafe},
		{other, `"sub": "spiffe://*"`, unsafe},
		{other, `"sub": "*"`, "exact value"},
		{other, `"team": ""`, "exact value"},
		{other, `"aud": "coordd"`, "already checks"},
		{other, pod + `}}, {"issuer": "typo", "claims": {`, `"typo" is not the name`},
		{other, pod + `}}]}, {"name": "q", "workloads": [{"issuer": "i", "claims": {"sub": "system:serviceaccount:shop:*"`, "<nil> [line 1: every token"},
		{`"url": "http://issuer"`, pod, "must be an HTTPS URL"},
		{`"url": "https://issuer/.well-known/openid-configuration"`, pod, "remove /.well-known"},
		{`"jwks_file": "keys"`, pod, "set url"},
		{k8s + "," + other, pod, "cannot be combined"},
		{k8s + `, "clock_skew": "60"`, pod, "not a duration"},
		{k8s + `, "jwks_uri": "x"`, pod, "unknown field"},
		{k8s + `}, {"name": "j", ` + other, pod, "audience is missing"},
		{k8s + `}, {"name": "j", "audience": "coordd", ` + k8s, pod, "same keys and audience"},
		{k8s + `}, {"name": "i", "audience": "other", ` + k8s, pod, "same name"},
	} {
		p, err := parse([]byte(`{"issuers": [{"name": "i", "audience": "coordd", `+c.issuer+`}], `+
			`"principals": [{"name": "p", "workloads": [{"issuer": "i", "claims": {`+c.claims+`}}]}]}`), "")
		if got := fmt.Sprint(err, p.warnings); !strings.Contains(got, c.want) || (err == nil) != strings.HasPrefix(c.want, "<nil>") {
			t.Errorf("%s, %s: got %s, want %s", c.issuer, c.claims, got, c.want)
		}
	}
}

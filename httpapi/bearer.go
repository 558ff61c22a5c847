package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/chancery-dev/chancery/internal/pki"
)

// tokenReuse is how long a client uses a token before it reads it again.
const tokenReuse = 30 * time.Second

// bearer adds the token of a client's configuration to each request.
type bearer struct {
	next   http.RoundTripper
	config pki.ClientConfig

	mu    sync.Mutex
	token string
	read  time.Time
}

// RoundTrip implements http.RoundTripper.
func (b *bearer) RoundTrip(r *http.Request) (*http.Response, error) {
	token, err := b.current(r.Context())
	if err != nil {
		return nil, err
	}
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+token)
	return b.next.RoundTrip(r)
}

func (b *bearer) current(ctx context.Context) (string, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if time.Since(b.read) < tokenReuse {
		return b.token, nil
	}
	token, err := readToken(ctx, b.config)
	if err != nil {
		return "", fmt.Errorf("get a token: %w", err)
	}
	b.token, b.read = token, time.Now()
	return token, nil
}

// readToken reads a token, which may be inside an ExecCredential, as kubectl's credential plugins print it.
func readToken(ctx context.Context, c pki.ClientConfig) (string, error) {
	var text []byte
	var err error
	if c.TokenFile != "" {
		text, err = os.ReadFile(c.TokenFile)
	} else {
		command := exec.CommandContext(ctx, c.TokenCommand[0], c.TokenCommand[1:]...)
		command.Stderr = os.Stderr // it may say where to sign in
		text, err = command.Output()
	}
	if err != nil {
		return "", err
	}
	token := string(bytes.TrimSpace(text))
	var credential struct{ Status struct{ Token string } }
	if json.Unmarshal(text, &credential) == nil {
		token = credential.Status.Token
	}
	if token == "" || strings.ContainsAny(token, " \r\n") {
		return "", errors.New("want one token, or an ExecCredential with one")
	}
	return token, nil
}

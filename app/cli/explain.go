package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/chancery-dev/chancery/app/cli/show"
	"github.com/chancery-dev/chancery/app/standalone"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/analyse/explain"
	"github.com/chancery-dev/chancery/projector/message"
)

// explainFlags are the flags of explain that shape the question.
type explainFlags struct {
	files       []string
	port        uint16
	sni, source string
	all         bool
	limit       int

	// As curl's.
	method, user        string
	headers, data, json []string
	get, head           bool
	http2, http3        bool
}

// explainCommand says what becomes of a request.
func explainCommand() *cobra.Command {
	settings := projector.DefaultSettings()
	var flags explainFlags
	var at *string
	cmd := &cobra.Command{
		Use: "explain URL | CODE", Short: "Explain how a request is routed, or what a finding means",
		Long: `Show the way that a request takes: its listener, host, route, filters, upstream and
endpoints, with the objects behind them, and the routes of its hostname that nearly
took it. --all adds everything that was tried.

  chancery explain https://shop.example.com/cart
  chancery explain -X POST -H 'x-canary: yes' https://shop.example.com/cart
  chancery explain curl -k -H 'x-canary: yes' https://shop.example.com/cart
  chancery explain CHY3008      what the code of a finding means, and which objects have it

Flags that shape the request have the same names as curl's, so you can paste a curl
command after "explain". Curl flags that do not change the request are ignored. After the
word curl, -f, -n, -o and --data are curl's, so put chancery's own before it. A URL without
a scheme is taken for https if that has a route.

The request is evaluated against what the install serves now or, with -f, against
what the YAML compiles to. No request is sent, so the responses of filters are
unknown. Endpoints are known only with -f. If the route depends on something that
cannot be predicted, such as a header that Envoy generates, the outcome is "unknown".`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := exclusive(cmd, "at", "filename"); err != nil {
				return err
			}
			g, err := globalsOf(cmd)
			if err != nil {
				return err
			}
			if len(args) == 1 && codePattern.MatchString(args[0]) {
				return explainCode(cmd, g, args[0])
			}
			if flags.limit < 1 || flags.limit > 1000 {
				return usageError(fmt.Sprintf("--limit %d: want 1 to 1000", flags.limit))
			}
			request, err := flags.request(args)
			if err != nil {
				return usageError(err.Error())
			}
			then, err := parseAt(*at, time.Now())
			if err != nil {
				return err
			}
			if len(flags.files) == 0 && cmd.Flags().Changed("cluster") {
				return usageError("--cluster is for objects in files; to choose a cluster's fleet, use --fleet")
			}
			var e explain.Explanation
			if len(flags.files) > 0 {
				e, err = flags.offline(cmd, g.cluster, settings, request, eitherScheme(args))
			} else {
				err = g.ask(cmd.Context(), func(ctx context.Context, c *httpapi.Client) error {
					var err error
					e, err = c.Explain(ctx, httpapi.ExplainCommand{
						Fleet: g.fleet, Request: request, EitherScheme: eitherScheme(args), At: then, Limit: flags.limit, All: flags.all,
					})
					return err
				})
			}
			if err != nil {
				return err
			}
			if flags.all && g.show.Format == show.Tables {
				g.show.Format = show.Wide
			}
			return show.Explanation(cmd.OutOrStdout(), e, g.show)
		},
	}
	at = atFlag(cmd)
	f := cmd.Flags()
	filesFlag(f, &flags.files)
	f.BoolVar(&flags.all, "all", false, "show everything; also other ports, connections, hostnames and paths")
	f.IntVar(&flags.limit, "limit", explain.DefaultLimit, "maximum number of results, 1 to 1000; applies to routes")
	flags.addRequestFlags(f)
	addCompileFlags(cmd, &settings, ", with -f")
	cmd.Flags().String("cluster", "", "name of the cluster that the objects in files belong to")
	return cmd
}

// addRequestFlags adds the flags that shape the request.
func (f *explainFlags) addRequestFlags(set *pflag.FlagSet) {
	set.Uint16Var(&f.port, "port", 0, "port of the Listener, if a load balancer exposes a different one")
	set.StringVar(&f.sni, "sni", "", "server name in the TLS handshake, instead of the URL's host; - for none")
	set.StringVar(&f.source, "source", "", "IP address of the client, if routing depends on it")
	set.StringVarP(&f.method, "request", "X", "", "method; by default GET, or POST with data")
	set.StringArrayVarP(&f.headers, "header", "H", nil, "header, as 'NAME: VALUE'; can be repeated")
	set.StringArrayVarP(&f.data, "data-raw", "d", nil, "body of a form; can be repeated")
	set.StringArrayVar(&f.json, "json", nil, "body in JSON")
	set.BoolVarP(&f.get, "get", "G", false, "send the data in the query")
	set.BoolVarP(&f.head, "head", "I", false, "method HEAD")
	set.StringVarP(&f.user, "user", "u", "", "NAME:PASSWORD")
	set.BoolVar(&f.http2, "http2", false, "use HTTP/2 instead of HTTP/1.1")
	set.BoolVar(&f.http3, "http3", false, "use HTTP/3")
	ignoreCurlFlags(set)
}

// ignoreCurlFlags accepts the flags of curl that people type by habit, also without the word curl.
func ignoreCurlFlags(f *pflag.FlagSet) {
	for name, short := range map[string]string{
		"insecure": "k", "silent": "s", "show-error": "S", "include": "i", "verbose": "v", "location": "L", "compressed": "", "http1.1": "",
	} {
		f.BoolP(name, short, false, "")
		f.Lookup(name).Hidden = true
	}
	for name, short := range map[string]string{"resolve": "", "connect-to": "", "max-time": "m", "cacert": "", "cert": "E", "key": ""} {
		f.StringArrayP(name, short, nil, "")
		f.Lookup(name).Hidden = true
	}
}

// request returns the request that is asked about.
func (f explainFlags) request(args []string) (explain.Request, error) {
	if args[0] == "curl" {
		args = args[1:]
	}
	if len(args) == 0 {
		return explain.Request{}, errors.New("want a URL after curl")
	}
	if kind, _, _ := strings.Cut(args[0], "/"); httpapi.IsKind(kind) {
		return explain.Request{}, message.Errorf("want the URL of a request; for an object, use ‹chancery describe %s›", strings.Join(args, " "))
	}
	if kind, field, _ := strings.Cut(args[0], "."); httpapi.IsKind(kind) && (field == "spec" || strings.HasPrefix(field, "spec.")) {
		return explain.Request{}, fmt.Errorf("want the URL of a request; for the fields of a kind, use kubectl explain %s", args[0])
	}
	if len(args) != 1 {
		return explain.Request{}, fmt.Errorf("want one URL, not %d", len(args))
	}
	point, method := args[0], f.method
	var headers []explain.Header
	for _, line := range f.headers {
		name, value, ok := strings.Cut(line, ":")
		if !ok {
			return explain.Request{}, fmt.Errorf("--header %q: want NAME: VALUE", line)
		}
		headers = append(headers, explain.Header{Name: strings.TrimSpace(name), Value: strings.TrimSpace(value)})
	}
	if f.user != "" {
		headers = append(headers, explain.BasicAuth(f.user))
	}
	switch {
	case f.get && len(f.data) > 0:
		sep := "?"
		if strings.Contains(point, "?") {
			sep = "&"
		}
		point += sep + strings.Join(f.data, "&")
	case len(f.json) > 0:
		method = cmp.Or(method, "POST")
		headers = withDefault(withDefault(headers, "content-type", "application/json"), "accept", "application/json")
	case len(f.data) > 0:
		method = cmp.Or(method, "POST")
		headers = withDefault(headers, "content-type", "application/x-www-form-urlencoded")
	case f.head:
		method = cmp.Or(method, "HEAD")
	}
	r, err := explain.NewRequest(method, point, headers)
	if err != nil {
		return r, err
	}
	r.Listener, r.Source, r.HTTP2, r.HTTP3 = uint32(f.port), f.source, f.http2, f.http3
	switch {
	case f.sni != "" && r.Scheme != "https":
		return r, errors.New("--sni: the request is cleartext")
	case f.sni == "-":
		r.SNI = ""
	case f.sni != "":
		r.SNI = f.sni
	}
	return r, r.Validate()
}

// offline asks what files compile to.
func (f explainFlags) offline(
	cmd *cobra.Command, cluster string, settings projector.Settings, r explain.Request, anyScheme bool,
) (explain.Explanation, error) {
	if cluster == "" {
		cluster = "local"
	}
	if err := ledger.ClusterName(cluster).Validate(); err != nil {
		return explain.Explanation{}, usageError("--cluster: " + err.Error())
	}
	in, err := standalone.Read(f.files, cmd.InOrStdin(), ledger.ClusterName(cluster))
	if err != nil {
		return explain.Explanation{}, err
	}
	compiled, err := standalone.Compile(in, settings, time.Now())
	if err != nil {
		return explain.Explanation{}, err
	}
	if n := compiled.Errors(in); n > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "The files have %s; see chancery lint.\n", httpapi.Count(n, "error"))
	}
	if anyScheme {
		if r, _, err = explain.ChooseScheme(compiled.Result.Snapshot, r); err != nil {
			return explain.Explanation{}, err
		}
	}
	return compiled.Explain(in, r, f.limit, f.all)
}

// withDefault adds a header that curl sends unless the command line has one of that name.
func withDefault(headers []explain.Header, name, value string) []explain.Header {
	if slices.ContainsFunc(headers, func(h explain.Header) bool { return strings.EqualFold(h.Name, name) }) {
		return headers
	}
	return append(headers, explain.Header{Name: name, Value: value})
}

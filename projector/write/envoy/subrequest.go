package envoy

import (
	"errors"
	"fmt"
	"strings"

	mutationrulesv3 "github.com/envoyproxy/go-control-plane/envoy/config/common/mutation_rules/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	extauthzv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/ext_authz/v3"
	headermutationv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/header_mutation/v3"
	headertometadatav3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/header_to_metadata/v3"
	luav3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/lua/v3"
	matcherv3 "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"

	"github.com/chancery-dev/chancery/projector/write/ir"
)

// askedHeader is set by subrequestScript when it has rewritten a request. Envoy goes on after a script has failed, and the
// service must not be asked about the client's own path then.
const askedHeader = "x-chancery-asked"

// subrequestScript runs in the enforcer of an ir.Subrequest, whose fields precede it as strings. It is the same for all, and no
// other filter of Envoy can change a method or escape a URL. See ADR 59.
const subrequestScript = `
local function escape(text)
  return (text:gsub("[^%w%-._~]", function(c) return string.format("%%%02X", c:byte()) end))
end

function envoy_on_request(handle)
  local headers = handle:headers()
  local target, authority = headers:get(":path"), headers:get(":authority")
  local uri, args = target:match("^([^?]*)%??(.*)$")
  local variables = {
    scheme = headers:get("x-forwarded-proto"), http_host = authority, host = authority:gsub(":%d*$", ""):lower(),
    request_method = headers:get(":method"), request_uri = target, escaped_request_uri = escape(target),
    uri = uri, args = args, is_args = args == "" and "" or "?", remote_addr = headers:get("x-real-ip") or "",
  }
  local function expand(template) return (template:gsub("%$([%l_]+)", variables)) end
  handle:streamInfo():dynamicMetadata():set("subrequest", "sign-in", expand(sign_in))
  headers:replace(":method", method)
  headers:replace(":authority", host)
  headers:replace(":path", expand(path))
  headers:replace("` + askedHeader + `", "true")
end

function envoy_on_response(handle)
  local headers = handle:headers()
  local status = tonumber(headers:get(":status"))
  if status >= 200 and status < 300 then
    headers:replace(":status", "200")
    return
  end
  local answer = (status == 401 or status == 403) and status or 500
  headers:remove("location")
  if status == 401 and sign_in ~= "" then
    answer = 302
    headers:replace("location", handle:streamInfo():dynamicMetadata():get("subrequest")["sign-in"])
  elseif not always_set_cookie then
    headers:remove("set-cookie")
  end
  if answer ~= 401 then
    headers:remove("www-authenticate")
  end
  headers:replace(":status", tostring(answer))
  -- The service's own page is not for the client.
  handle:body(true):setBytes("")
  handle:headers():remove("content-length")
end
`

// addSubrequest adds the filter of an enforcer that asks a service, and returns the route that leads there.
func (s *slot) addSubrequest(r *ir.Subrequest) *routev3.Route {
	fields := fmt.Sprintf("local method, host, path, sign_in, always_set_cookie = %s, %s, %s, %s, %t\n",
		luaString(r.Method), luaString(r.Host), luaString(r.Path), luaString(r.SignIn), r.AlwaysSetCookie)
	forward, err := route(&ir.Route{
		Match:  ir.Match{Headers: []ir.HeaderMatch{{Name: askedHeader, Value: ir.StringMatch{Present: true}}}},
		Action: ir.Action{Forward: []ir.Weighted{{Upstream: r.Upstream}}},
		// The service may have closed an idle connection.
		Retry:             &ir.Retry{On: "connect-failure,reset"},
		DelRequestHeaders: []string{askedHeader},
	})
	if strings.ContainsAny(r.Method+r.Host+r.Path+r.SignIn, "\r\n\x00") { // the script makes headers of them
		err = errors.New("a subrequest has a line break")
	}
	s.add(luaFilter, &luav3.Lua{DefaultSourceCode: inline(fields + subrequestScript)}, err)
	return forward
}

// sendAllHeaders lets an authorisation service see all of a client's headers, but for those of the connection and the proxy.
func sendAllHeaders(config *extauthzv3.ExtAuthz) {
	const withheld = "connection|expect|http2-settings|keep-alive|proxy.*|te|trailer|transfer-encoding|upgrade|x-chancery-.*|x-envoy-.*"
	config.AllowedHeaders = &matcherv3.ListStringMatcher{Patterns: []*matcherv3.StringMatcher{matching(".*")}}
	config.DisallowedHeaders = &matcherv3.ListStringMatcher{Patterns: []*matcherv3.StringMatcher{matching(withheld)}}
}

func matching(pattern string) *matcherv3.StringMatcher {
	return &matcherv3.StringMatcher{MatchPattern: &matcherv3.StringMatcher_SafeRegex{SafeRegex: &matcherv3.RegexMatcher{Regex: pattern}}}
}

// removeMatching returns the change that removes the headers whose names match a regular expression.
func removeMatching(pattern string) *mutationrulesv3.HeaderMutation {
	remove := &mutationrulesv3.HeaderMutation_RemoveOnMatch{KeyMatcher: matching(pattern)}
	return &mutationrulesv3.HeaderMutation{Action: &mutationrulesv3.HeaderMutation_RemoveOnMatch_{RemoveOnMatch: remove}}
}

// addHeaderFilters adds the filters for a route's DelOddHeaders and NoteSentFor.
func (s *slot) addHeaderFilters(r *ir.Route) {
	if r.DelOddHeaders {
		changes := &headermutationv3.Mutations{RequestMutations: []*mutationrulesv3.HeaderMutation{removeMatching(`.*[^-:a-z0-9].*`)}}
		s.add("odd-headers", &headermutationv3.HeaderMutation{Mutations: changes}, nil)
	}
	if r.NoteSentFor {
		lastEntry := &matcherv3.RegexMatchAndSubstitute{Pattern: &matcherv3.RegexMatcher{Regex: `,?[^,]*$`}}
		s.add("sent-for", &headertometadatav3.Config{RequestRules: []*headertometadatav3.Config_Rule{{
			Header:          "x-forwarded-for",
			OnHeaderPresent: &headertometadatav3.Config_KeyValuePair{MetadataNamespace: "sent", Key: "for", RegexValueRewrite: lastEntry},
		}}}, nil)
	}
}

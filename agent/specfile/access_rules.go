package specfile

import "gopkg.in/yaml.v3"

// accessRuleExamples has the keys that restrict clients.
var accessRuleExamples = map[string]string{
	"allow":      "[10.0.0.0/8]",
	"basic_auth": "{USER: HASH}",
	"rate_limit": "{requests: 100, per: 1s}",
}

// checkAccessRule rejects such a key without a value, which would look like a restriction and be
// none. It also rejects lines of htpasswd, without repeating them.
func (c *documentChecker) checkAccessRule(n *yaml.Node, path string) (ok bool) {
	switch example := accessRuleExamples[path]; {
	case example != "" && n.ShortTag() == "!!null":
		c.rejectValue(n, path, "", "has no value: write '"+path+": "+example+"', or remove it")
	case path == "basic_auth" && n.Kind != yaml.MappingNode:
		c.rejectValue(n, path, "", "expected a mapping such as "+example+": write each line of 'htpasswd -nB USER' with a space after the colon and no dash")
	default:
		return true
	}
	return false
}

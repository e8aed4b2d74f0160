"""Which proxy the environment selects.

The expected values are the results of golang.org/x/net/http/httpproxy v0.57.0 behind NewProxierWithNoProxyCIDR of
k8s.io/apimachinery v0.37.2.
"""

import pytest

from vgpu_kube.http.proxy import proxy_for

DIRECT = [
    ("*", "10.96.0.1:443"),
    ("a, * ,b", "api.example.com:6443"),
    ("10.96.0.0/12", "10.96.0.1:443"),
    ("10.100.3.4/12", "10.96.0.1:443"),
    (".svc , 10.96.0.0/12 ,", "10.96.0.1:443"),
    ("010.096.0.0/12", "10.96.0.1:443"),
    ("::ffff:10.96.0.0/108", "10.96.0.1:443"),
    ("10.96.0.0/12", "[::ffff:10.96.0.1]"),
    ("10.96.0.1", "10.96.0.1:443"),
    ("10.96.0.1:443", "10.96.0.1:443"),
    ("10.96.0.1:443", "10.96.0.1"),
    ("FD00:10:96::/112", "[fd00:10:96::1]:443"),
    ("fd00:10:96:0:0:0:0:1", "[fd00:10:96::1]:443"),
    ("[fd00:10:96::1]:443", "[fd00:10:96::1]:443"),
    ("api.example.com", "api.example.com:6443"),
    ("example.com", "api.example.com:6443"),
    (".example.com", "api.example.com:6443"),
    ("*.example.com", "api.example.com:6443"),
    ("EXAMPLE.com", "API.example.COM"),
    ("example.com:6443", "api.example.com:6443"),
    ("bücher.example", "xn--bcher-kva.example"),
    ("", "localhost:6443"),
    ("", "127.0.0.2"),
    ("", "[::1]:6443"),
]
PROXIED = [
    ("", "10.96.0.1:443"),
    ("10.96.0.0/12", "10.112.0.1"),
    (".svc 10.96.0.0/12", "10.96.0.1:443"),
    ("10.96.0.0/255.240.0.0", "10.96.0.1:443"),
    ("10.96.0.0/33", "10.96.0.1:443"),
    ("10.96.0.0/12:443", "10.96.0.1:443"),
    ("10.96.0.0/12", "api.example.com:6443"),
    ("0.0.0.0/0", "[fd00:10:96::1]:443"),
    ("::/0", "10.96.0.1:443"),
    ("10.96.0.1:6443", "10.96.0.1:443"),
    ("10.96.*", "10.96.0.1:443"),
    (".0.1", "10.96.0.1:443"),
    (":443", "10.96.0.1:443"),
    ("https://10.96.0.1", "10.96.0.1:443"),
    ("fd00:10:97::/112", "[fd00:10:96::1]:443"),
    ("[fd00:10:96::1]:80", "[fd00:10:96::1]:443"),
    ("[fd00:10:96::1]", "[fd00:10:96::1]:443"),
    ("ample.com", "api.example.com:6443"),
    (".api.example.com", "api.example.com:6443"),
    ("*.api.example.com", "api.example.com:6443"),
    ("*example.com", "api.example.com:6443"),
    ("api.*", "api.example.com:6443"),
    ("*:6443", "api.example.com:6443"),
    ("example.com:443", "api.example.com:6443"),
    ("example.com", "api.example.com."),
    ("", "LOCALHOST:6443"),
    ("", "0.0.0.0"),
]
VARIABLES = [
    ({}, "https", None),
    ({"HTTPS_PROXY": "http://a", "https_proxy": "http://b"}, "https", "http://a"),
    ({"HTTPS_PROXY": "", "https_proxy": "http://b"}, "https", "http://b"),
    ({"HTTP_PROXY": "http://a", "ALL_PROXY": "http://b"}, "https", None),
    ({"HTTP_PROXY": "http://a", "HTTPS_PROXY": "http://b"}, "http", "http://a"),
    ({"HTTPS_PROXY": "a:3128"}, "https", "http://a:3128"),
    ({"HTTPS_PROXY": "user:word@a:3128"}, "https", "http://user:word@a:3128"),
    ({"HTTPS_PROXY": "https://a"}, "https", "https://a"),
    ({"HTTPS_PROXY": "a", "no_proxy": "*"}, "https", None),
    ({"HTTPS_PROXY": "a", "NO_PROXY": "b", "no_proxy": "*"}, "https", "http://a"),
    ({"HTTPS_PROXY": "a", "NO_PROXY": "", "no_proxy": "*"}, "https", None),
    ({"http_proxy": "a", "no_proxy": "10.96.0.1:80"}, "http", None),
]


@pytest.mark.parametrize(("no_proxy", "server"), DIRECT)
def test_excluded_server_is_reached_directly(no_proxy, server):
    assert proxy_for(f"https://{server}", {"HTTPS_PROXY": "http://proxy:3128", "NO_PROXY": no_proxy}) is None


@pytest.mark.parametrize(("no_proxy", "server"), PROXIED)
def test_other_server_is_reached_through_the_proxy(no_proxy, server):
    assert proxy_for(f"https://{server}", {"HTTPS_PROXY": "http://proxy:3128", "NO_PROXY": no_proxy}) == "http://proxy:3128"


@pytest.mark.parametrize(("environ", "scheme", "proxy"), VARIABLES)
def test_variables_are_read_as_go_reads_them(environ, scheme, proxy):
    assert proxy_for(f"{scheme}://10.96.0.1", environ) == proxy

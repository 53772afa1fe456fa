use super::{KINDS, Templates, certain_names};

/// The namespace, pod and container that a prefix names for certain; `?` stands for an unknown name.
fn names(prefix: &str, stream: &str, saved_prefix: &str) -> String {
    let templates = Templates::new(prefix, [stream.to_owned()].into_iter());
    let owner = certain_names(&templates.owners(&format!("{saved_prefix}/7-1a-0")));
    let names = KINDS.map(|kind| owner.get(kind).map_or("?", String::as_str));
    names.join(" ")
}

#[test]
fn names_are_read_from_any_place_in_a_prefix() {
    for (prefix, saved_prefix) in [
        ("nodes/{host}/{namespace}/{pod}", "nodes/n1/shop/web-1.a"),
        ("ns={namespace}/pod={pod}", "ns=shop/pod=web-1.a"),
        ("{namespace}_{pod}_{uid}", "shop_web-1.a_0a-1b"),
        ("{namespace}.{pod}.{container}", "shop.web-1.a.nginx"),
        ("{namespace}/{pod}-{date}", "shop/web-1.a-2026-12-22"),
        ("{namespace}/{year}{month}{pod}", "shop/202612web-1.a"),
        ("{namespace}/{pod}-{container}", "shop/web-1.a-nginx"),
        ("é/${HOST}/{namespace}/{pod}", "é/${HOST}/shop/web-1.a"),
    ] {
        let found = names(prefix, "{container}", &format!("{saved_prefix}/nginx"));
        assert_eq!(found, "shop web-1.a nginx", "{prefix}");
    }
    let found = names("", "{namespace}_{pod}_{container}", "shop_web-1_nginx");
    assert_eq!(found, "shop web-1 nginx");
}

#[test]
fn names_that_kubernetes_does_not_allow_are_read_too() {
    assert_eq!(names("{pod}", "{container}", "a~20b/c_d.e"), "? a b c_d.e");
}

#[test]
fn a_stream_that_is_not_configured_has_the_names_of_its_prefix() {
    let found = names("{namespace}/{pod}", "access", "shop/web-1/error");
    assert_eq!(found, "shop web-1 ?");
}

#[test]
fn names_are_not_guessed() {
    let found = names("{namespace}-{pod}", "{container}", "kube-system-dns/dns");
    assert_eq!(found, "? ? dns");

    let found = names("{namespace}/{pod}", "{container}", "n1/shop/web-1/nginx");
    assert_eq!(found, "? ? ?");
}

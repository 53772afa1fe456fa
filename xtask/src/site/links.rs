//! Checks the links of a built page, and adds the files that they name to the site.

use std::path::{Component, Path, PathBuf};

use anyhow::Result;

use super::{CONTENTS, copy, read};

/// Copies the pictures and other files that a page links to from the repository into the site. Returns a line for each
/// broken link. External links are not checked, so that CI needs no network.
pub(super) fn complete(root: &Path, site: &Path, page: &str) -> Result<Vec<String>> {
    let built_page = Path::new(page).with_extension("html");
    let html = read(&site.join(&built_page))?;

    let mut broken = Vec::new();
    for link in links(&html) {
        let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
        let problem = match resolve(&built_page, path) {
            Some(target) => add_target(root, site, &target, anchor)?,
            None => Some("leads out of the repository".to_owned()),
        };
        broken.extend(problem.map(|problem| format!("{page}: the link {link} {problem}")));
    }
    Ok(broken)
}

/// Makes sure that the site has the target of a link, or says why it cannot.
fn add_target(root: &Path, site: &Path, target: &Path, anchor: &str) -> Result<Option<String>> {
    let in_site = site.join(target);
    let in_repository = root.join(target);

    if in_repository.is_file() {
        copy(&in_repository, &in_site)?;
    } else if in_repository.is_dir() {
        return Ok(Some("names a directory; link to a file in it".to_owned()));
    } else if !in_site.is_file() {
        return Ok(Some(format!("names no file, and no page of {CONTENTS}")));
    }

    let has_anchor = anchor.is_empty() || read(&in_site)?.contains(&format!(" id=\"{anchor}\""));
    Ok((!has_anchor).then(|| "names a heading that its page lacks".to_owned()))
}

/// The relative links and pictures in the text of a page. In code, mdBook has escaped each `<`.
fn links(html: &str) -> Vec<&str> {
    let text = html.split_once("<main>").map_or(html, |(_, rest)| rest);
    let text = text.split_once("</main>").map_or(text, |(text, _)| text);

    let mut links = Vec::new();
    for beginning in ["<a href=\"", "<img src=\""] {
        let values = text.split(beginning).skip(1);
        links.extend(values.filter_map(|rest| Some(rest.split_once('"')?.0)));
    }
    links.retain(|link| !link.contains(':'));
    links
}

/// The path from the root to which a link on a page leads. `None` if the link leaves the root.
fn resolve(page: &Path, link: &str) -> Option<PathBuf> {
    let mut path = page.to_owned();
    if !link.is_empty() {
        path.pop();
    }
    for component in Path::new(link).components() {
        match component {
            Component::Normal(name) => path.push(name),
            Component::CurDir => {}
            Component::ParentDir if path.pop() => {}
            _ => return None,
        }
    }
    Some(path)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn broken_links_are_named_and_linked_files_are_copied() {
        let root = tempfile::tempdir().unwrap();
        let site = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("compose")).unwrap();
        fs::write(root.path().join("compose/a.yml"), "services:").unwrap();
        fs::create_dir(site.path().join("docs")).unwrap();
        fs::write(site.path().join("docs/b.html"), "<h2 id=\"ports\">").unwrap();

        let good = ["b.html#ports", "#own", "../compose/a.yml", "https://a.test"];
        let bad = ["b.html#port", "c.html", "../compose/", "../../a", "/a"];
        let mut html = "<main><h1 id=\"own\">".to_owned();
        for link in good.iter().chain(&bad) {
            html += &format!("<a href=\"{link}\">");
        }
        html += "<img src=\"none.png\"></main>";
        fs::write(site.path().join("docs/a.html"), html).unwrap();

        let broken = complete(root.path(), site.path(), "docs/a.md").unwrap();

        let named = broken.iter().map(|line| line.split(' ').nth(3).unwrap());
        assert!(named.eq(bad.into_iter().chain(["none.png"])), "{broken:?}");
        assert!(site.path().join("compose/a.yml").is_file());
    }
}

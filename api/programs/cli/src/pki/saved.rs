//! Copies the CA between a `pki/` directory and a backup. A different CA is never overwritten.

use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context, Result, bail};
use archive::authority::Authority;

use crate::files;

/// Reads `ca.crt` and `ca.key`, which must belong together.
pub fn read(pki: &Path) -> Result<Authority> {
    let read = |name: &str| {
        let path = pki.join(name);
        text_file::read_to_string(&path)
            .with_context(|| format!("failed to read {}", path.display()))
    };
    let authority = Authority {
        certificate: read("ca.crt")?,
        key: read("ca.key")?,
    };
    if !authority.is_in(authority.certificate.as_bytes()) {
        bail!("ca.key in {} is not the key of ca.crt", pki.display());
    }
    Ok(authority)
}

/// Fails if the directory has a different CA. Writes nothing.
pub fn check_fits(authority: &Authority, pki: &Path) -> Result<()> {
    let existing = |name: &str| match text_file::read_to_string(pki.join(name)) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => {
            Err(error).with_context(|| format!("failed to read {}", pki.join(name).display()))
        }
    };
    let certificate_fits = existing("ca.crt")?.is_none_or(|pem| authority.is_in(pem.as_bytes()));
    let key_fits = existing("ca.key")?.is_none_or(|key| {
        let certificate = String::new();
        Authority { certificate, key }.is_in(authority.certificate.as_bytes())
    });
    if !(certificate_fits && key_fits) {
        bail!(
            "{} holds a different CA than the backup: move that directory away, or use another --data-dir",
            pki.display()
        );
    }
    Ok(())
}

/// Writes those of the CA's files that the directory lacks.
pub fn install(authority: &Authority, pki: &Path) -> Result<()> {
    check_fits(authority, pki)?;
    files::named_directory(pki, private_files::PRIVATE)?;
    for (name, text, mode) in [
        ("ca.key", &authority.key, 0o600),
        ("ca.crt", &authority.certificate, 0o644),
    ] {
        if !pki.join(name).exists() {
            files::replace(&pki.join(name), text.as_bytes(), mode, |_| Ok(()))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pki::Pki;

    #[test]
    fn saved_ca_is_installed_unless_another_is_there() {
        let folder = tempfile::tempdir().unwrap();
        let pki = |name: &str| folder.path().join(name).join("pki");
        let now = std::time::SystemTime::now().into();
        for name in ["ours", "other"] {
            Pki::open(&folder.path().join(name), None, now).unwrap();
        }
        let (ours, other) = (read(&pki("ours")).unwrap(), read(&pki("other")).unwrap());
        for name in ["new", "new", "ours"] {
            install(&ours, &pki(name)).unwrap();
            assert!(read(&pki(name)).unwrap() == ours, "{name}");
        }
        let error = install(&ours, &pki("other")).unwrap_err().to_string();
        assert!(error.contains("holds a different CA"), "{error}");
        assert!(read(&pki("other")).unwrap() == other);

        std::fs::write(pki("new").join("ca.key"), &other.key).unwrap();
        let error = read(&pki("new")).err().unwrap().to_string();
        assert!(error.contains("is not the key of ca.crt"), "{error}");
        assert!(check_fits(&ours, &pki("new")).is_err());
    }
}

//! Lists, reads, writes and deletes the files of a directory or an S3 bucket.

use crate::backup::error::{Defect, Error};
use futures_util::TryStreamExt;
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::buffered::BufWriter;
use object_store::local::LocalFileSystem;
use object_store::prefix::PrefixStore;
use object_store::{ClientConfigKey, ObjectStore, ObjectStoreExt, PutMode};
use pbft_os::paths::PathError;
use std::io::{Read, Write};
use std::path::Path;
use std::sync::Arc;
use tokio::io::AsyncWriteExt;

/// A larger file is uploaded in parts of this size.
const PART_BYTES: usize = 16 << 20;
const MAX_LISTED_FILES: usize = 10_000_000;
/// The library's default of 30 s for a request is too short for a part on a slow link.
const REQUEST_TIMEOUT: &str = "10m";
/// The variable with which Amazon's own tools omit checksums.
const CHECKSUM_VARIABLE: &str = "AWS_REQUEST_CHECKSUM_CALCULATION";

pub struct Storage {
    store: Arc<dyn ObjectStore>,
    /// The directory or the URL, for messages.
    location: String,
}

/// The location as text, if it is a URL.
pub fn as_url(location: &Path) -> Option<&str> {
    location.to_str().filter(|text| text.contains("://"))
}

impl Storage {
    pub fn open(location: &Path) -> Result<Self, Error> {
        let store: Arc<dyn ObjectStore> = match as_url(location) {
            Some(url) if url.split('/').nth(2).is_some_and(|host| host.contains([':', '@'])) && url.contains('@') => {
                return Err(Error::CredentialsInUrl);
            }
            Some(url) => {
                Arc::new(open_bucket(url).map_err(|problem| Error::Bucket { url: url.to_owned(), cause: problem.into() })?)
            }
            None => {
                location.read_dir().map_err(|error| PathError::new("open the repository", location, error))?;
                Arc::new(LocalFileSystem::new_with_prefix(location).map_err(|error| Error::Open(error.into()))?.with_fsync(true))
            }
        };
        Ok(Self { store, location: location.display().to_string().trim_end_matches('/').to_owned() })
    }

    /// Calls `select` with the name and size of each file in a directory, and collects its results.
    pub async fn list<T>(&self, directory: &str, select: impl Fn(&str, u64) -> Option<T>) -> Result<Vec<T>, Error> {
        let (mut files, mut found) = (self.store.list(Some(&directory.into())), Vec::new());
        for _ in 0..=MAX_LISTED_FILES {
            let Some(file) = files.try_next().await.map_err(|error| self.failure("list", directory, error))? else {
                return Ok(found);
            };
            found.extend(file.location.as_ref().split_once('/').and_then(|(_, name)| select(name, file.size)));
        }
        Err(self.invalid(directory, Defect::TooManyFiles(MAX_LISTED_FILES)))
    }

    /// Copies a file to `output`. Fails if it has more than `max_bytes`.
    pub async fn read(&self, path: &str, max_bytes: u64, mut output: impl Write) -> Result<(), Error> {
        let failed = |error: object_store::Error| self.failure("read", path, error);
        let (mut parts, mut left) = (self.store.get(&path.into()).await.map_err(failed)?.into_stream(), max_bytes);
        while let Some(part) = parts.try_next().await.map_err(failed)? {
            left = left.checked_sub(part.len() as u64).ok_or_else(|| self.invalid(path, Defect::TooLarge(max_bytes)))?;
            output.write_all(&part).map_err(|error| self.failure("keep a local copy of", path, error))?;
        }
        Ok(())
    }

    /// Writes a file, which appears whole or not at all.
    pub async fn write(&self, path: &str, mut input: impl Read) -> Result<(), Error> {
        let mut writer = BufWriter::with_capacity(self.store.clone(), path.into(), PART_BYTES).with_max_concurrency(1);
        loop {
            let mut part = Vec::new();
            match input
                .by_ref()
                .take(PART_BYTES as u64)
                .read_to_end(&mut part)
                .map_err(|error| self.failure("write", path, error))?
            {
                0 => return writer.shutdown().await.map_err(|error| self.failure("write", path, error)),
                _ => writer.put(part.into()).await.map_err(|error| self.failure("write", path, error))?,
            }
        }
    }

    /// Writes a file unless it exists, and returns whether it now has these bytes.
    ///
    /// If the answer to a write is lost, the write fails or its retry finds the file. So the contents decide.
    pub async fn create(&self, path: &str, bytes: Vec<u8>) -> Result<bool, Error> {
        match self.store.put_opts(&path.into(), bytes.clone().into(), PutMode::Create.into()).await {
            Ok(_) => Ok(true),
            Err(object_store::Error::AlreadyExists { .. }) => self.holds(path, &bytes).await,
            // The user has turned conditional writes off, or the file system has no hard links.
            Err(error)
                if matches!(error, object_store::Error::NotImplemented { .. }) || as_url(self.location.as_ref()).is_none() =>
            {
                self.write(path, &*bytes).await.map(|()| true)
            }
            Err(_) if self.holds(path, &bytes).await.is_ok_and(|holds| holds) => Ok(true),
            Err(error) => Err(Error::ConditionalWrite(Box::new(self.failure("write", path, error)))),
        }
    }

    async fn holds(&self, path: &str, bytes: &[u8]) -> Result<bool, Error> {
        let failed = |error: object_store::Error| self.failure("read", path, error);
        let file = self.store.get(&path.into()).await.map_err(failed)?;
        Ok(file.meta.size == bytes.len() as u64 && file.bytes().await.map_err(failed)? == bytes)
    }

    pub async fn delete(&self, path: &str) -> Result<(), Error> {
        self.store.delete(&path.into()).await.map_err(|error| self.failure("delete", path, error))
    }

    /// The error for a file with wrong contents.
    pub fn invalid(&self, path: &str, defect: Defect) -> Error {
        Error::Invalid { file: format!("{}/{path}", self.location), defect }
    }

    fn failure(&self, operation: &'static str, path: &str, error: impl std::error::Error + Send + Sync + 'static) -> Error {
        Error::Storage { operation, file: format!("{}/{path}", self.location), cause: Box::new(error) }
    }
}

fn open_bucket(url: &str) -> Result<PrefixStore<AmazonS3>, String> {
    let path = url.strip_prefix("s3://").ok_or("write s3://BUCKET/PREFIX, and put the server's URL in AWS_ENDPOINT_URL")?;
    let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
    if bucket.is_empty() || !bucket.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte)) {
        return Err("a bucket's name has only letters, digits, hyphens and dots".to_owned());
    }
    // Without credentials, the library would ask a cloud's metadata service, and fail slowly and obscurely anywhere else.
    let sources: [&[&str]; 5] = [
        &["AWS_ACCESS_KEY_ID"],
        &["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"],
        &["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"],
        &["AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"],
        &["AWS_METADATA_ENDPOINT"],
    ];
    if !sources.iter().any(|names| names.iter().all(|name| std::env::var(name).is_ok_and(|value| !value.is_empty()))) {
        return Err("set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give the pod or task a role".to_owned());
    }
    // This fails only if the provider is installed already.
    let _ = pbft_network::tls_provider().install_default();
    let mut builder = AmazonS3Builder::from_env().with_config(AmazonS3ConfigKey::Client(ClientConfigKey::Timeout), REQUEST_TIMEOUT);
    // A bucket with Object Lock refuses uploads without a checksum, and some other servers refuse those with one.
    let omits_checksum = std::env::var(CHECKSUM_VARIABLE).is_ok_and(|value| value.eq_ignore_ascii_case("when_required"));
    if !omits_checksum && builder.get_config_value(&AmazonS3ConfigKey::Checksum).is_none() {
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    Ok(PrefixStore::new(builder.with_bucket_name(bucket).build().map_err(|error| error.to_string())?, prefix))
}

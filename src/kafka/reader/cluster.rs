//! How a Kafka document reaches its brokers: addresses, TLS and login, from Java's properties or from the
//! keys that FogFun has for MQTT too.

use fogfun_core::value::credentials::{Secret, TlsFiles};
use fogfun_document::error::ErrorCollector;
use fogfun_document::fields::{self, MappingReader};
use fogfun_document::keys;
use fogfun_document::settings::{FileUse, ReferencedFile};
use fogfun_document::yaml::Yaml;

use super::properties::{LOGINS, UnreadProperties};
use super::word;
use crate::config::{BrokerAddress, ClusterConfig, SaslCredentials, SaslMechanism};

pub fn read<'n>(
    fields: &mut MappingReader<'n>,
    properties: &mut UnreadProperties<'n>,
    files: &mut Vec<ReferencedFile>,
    errors: &mut ErrorCollector,
) -> ClusterConfig {
    let address = match properties.take("bootstrap.servers") {
        Some(servers) => fields.optional("address").or(Some(servers)),
        None => fields.required("address", "kafka:9092"),
    };
    let client_id = properties.take("client.id").and_then(|node| name(node, errors));

    let protocols = [
        ("PLAINTEXT", (false, false)),
        ("SSL", (true, false)),
        ("SASL_PLAINTEXT", (false, true)),
        ("SASL_SSL", (true, true)),
    ];
    let protocol_node = properties.take("security.protocol");
    let protocol = protocol_node.and_then(|node| word(node, &protocols, errors));

    // Without `security.protocol`, FogFun's own keys (`caFile`, `user` and so on) decide on TLS and login.
    // Java's properties for them apply only if it is set, as in Java.
    let has_files =
        ["caFile", "clientCertificateFile", "clientKeyFile"].map(|key| fields.optional(key).is_some());
    let has_files = has_files.contains(&true);
    let has_user = fields.optional("user").is_some();
    let (is_tls, is_sasl) = protocol.unwrap_or((has_files, has_user));
    if let Some(node) = protocol_node
        && (has_files && !is_tls || has_user && !is_sasl)
    {
        let message = "this `security.protocol` would ignore `user` or the TLS files that are set here";
        errors.add(node.place, message, "`SASL_SSL` uses both".to_owned());
    }

    let user = keys::login(fields, files, errors);
    let password_file = files.first().map(|file| (file.path.clone(), file.place));
    if let Some((_, place)) = password_file.as_ref()
        && !is_sasl
    {
        errors.add(*place, "a password without `user`", None);
    }
    let login = is_sasl.then(|| login(user, password_file.map(|file| file.0), properties, errors));
    if let Some(None) = login {
        let help = "add `user` and `passwordFile`".to_owned();
        errors.add_if_first(
            protocol_node.map_or(fields.place(), |node| node.place),
            "the login needs both a user and a password",
            help,
        );
    }

    ClusterConfig {
        bootstrap: address.and_then(|node| addresses(node, errors)).unwrap_or_default(),
        client_id: client_id.unwrap_or_else(|| "fogfun".to_owned()),
        tls: is_tls.then(|| tls(fields, properties, files, errors)),
        login: login.flatten(),
    }
}

/// Reads the name of a group or client.
pub(super) fn name(node: &Yaml, errors: &mut ErrorCollector) -> Option<String> {
    match fields::text(node, errors)? {
        long if long.len() > 255 => {
            errors.reject(node.place, "a consumer group id or client id may have at most 255 bytes", None)
        }
        name => Some(name.to_owned()),
    }
}

/// Reads `host:port,host:port`. Kafka ignores a listener's name before each, as in `PLAINTEXT://host:port`.
fn addresses(node: &Yaml, errors: &mut ErrorCollector) -> Option<Vec<BrokerAddress>> {
    let address = |text: &str| {
        let (host, port) = text.trim().rsplit("://").next()?.rsplit_once(':')?;
        let host = host.trim_matches(['[', ']']);
        let is_host = !host.is_empty()
            && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._:%".contains(&byte));
        Some(BrokerAddress {
            host: host.to_owned(),
            port: port.parse().ok().filter(|port| is_host && *port > 0)?,
        })
    };
    let all =
        fields::text(node, errors)?.trim_end_matches(',').split(',').map(address).collect::<Option<_>>();
    all.or_else(|| fields::expected(node.place, "`host:port`, or several with commas", &node.value, errors))
}

fn tls<'n>(
    fields: &mut MappingReader<'n>,
    properties: &mut UnreadProperties<'n>,
    files: &mut Vec<ReferencedFile>,
    errors: &mut ErrorCollector,
) -> TlsFiles {
    if let Some(node) = properties.take("ssl.endpoint.identification.algorithm")
        && !node.text().is_some_and(|text| text.eq_ignore_ascii_case("https"))
    {
        let help = "remove the property, and give each broker a certificate for its host name".to_owned();
        errors.add(node.place, "FogFun always checks a broker's host name against its certificate", help);
    }
    let trusted = store("truststore", properties, errors);
    let own = store("keystore", properties, errors);
    let certificate = fields.optional("clientCertificateFile").or(own);
    let key = fields.optional("clientKeyFile").or(own);
    if let (Some(node), None) | (None, Some(node)) = (certificate, key) {
        errors.add(node.place, "`clientCertificateFile` and `clientKeyFile` require each other", None);
    }
    let key_password =
        properties.take("ssl.key.password").and_then(|node| password(node, node.text()?, errors));
    TlsFiles {
        ca: keys::file(fields.optional("caFile").or(trusted), FileUse::Ca, files, errors),
        client: keys::file(certificate, FileUse::ClientCertificate, files, errors).zip(keys::file(
            key,
            FileUse::ClientKey,
            files,
            errors,
        )),
        key_password,
    }
}

/// Returns the location of Java's trust store or key store, if that is a PEM file.
fn store<'n>(
    name: &str,
    properties: &mut UnreadProperties<'n>,
    errors: &mut ErrorCollector,
) -> Option<&'n Yaml> {
    let store_type = properties.take(&format!("ssl.{name}.type")).and_then(Yaml::text).unwrap_or("JKS");
    let location = properties.take(&format!("ssl.{name}.location"))?;
    if store_type.eq_ignore_ascii_case("PEM") {
        return Some(location);
    }
    let help = format!("export it as PEM with `keytool` or `openssl pkcs12`, and set `ssl.{name}.type: PEM`");
    errors.reject(location.place, format!("a {name} of type {store_type} is not supported"), help)
}

fn login(
    user: Option<String>,
    password_file: Option<std::path::PathBuf>,
    properties: &mut UnreadProperties<'_>,
    errors: &mut ErrorCollector,
) -> Option<SaslCredentials> {
    let named = properties.take("sasl.mechanism");
    let jaas_node = properties.take("sasl.jaas.config");
    let jaas = jaas_node.and_then(Yaml::text).unwrap_or_default();
    let module = jaas.split_whitespace().next().unwrap_or_default().rsplit('.').next().unwrap_or_default();

    let unsupported = [
        ("GSSAPI", "Krb5LoginModule", "Kerberos"),
        ("OAUTHBEARER", "OAuthBearerLoginModule", "OAuth"),
        ("AWS_MSK_IAM", "IAMLoginModule", "AWS IAM"),
    ];
    let name = named.and_then(Yaml::text);
    if let Some((.., what)) = unsupported.iter().find(|it| name == Some(it.0) || module == it.1) {
        return errors.reject(
            named.or(jaas_node)?.place,
            format!("a login with {what} is not supported"),
            LOGINS.to_owned(),
        );
    }

    let mechanism = match named {
        Some(node) => word(node, &SaslMechanism::ALL.map(|mechanism| (mechanism.name(), mechanism)), errors)?,
        None if module == "ScramLoginModule" => {
            return errors.reject(jaas_node?.place, "SCRAM requires `sasl.mechanism`", LOGINS.to_owned());
        }
        None => SaslMechanism::Plain,
    };

    let password = jaas_node.and_then(|node| password(node, &jaas_option(jaas, "password")?, errors));
    let user = user.or_else(|| jaas_option(jaas, "username"))?;
    (password.is_some() || password_file.is_some()).then_some(SaslCredentials {
        mechanism,
        user,
        password,
        password_file,
    })
}

fn password(node: &Yaml, text: &str, errors: &mut ErrorCollector) -> Option<Secret> {
    let help = "keep the file private, or take the password from a variable or a `passwordFile`".to_owned();
    errors.warn(node.place, "a password is written in module.yaml", help);
    Some(Secret(text.to_owned()))
}

/// Finds an option in `Module required name="value" name='value' name=value;`.
fn jaas_option(jaas: &str, wanted: &str) -> Option<String> {
    let mut rest = jaas;
    loop {
        let (before, after) = rest.split_once('=')?;
        let after = after.trim_start();
        let quote = after.chars().next().filter(|first| ['"', '\''].contains(first));
        let mut letters = after[quote.map_or(0, char::len_utf8)..].chars();
        let mut value = String::new();
        let ends =
            |letter: char| quote.map_or(letter.is_whitespace() || letter == ';', |quote| letter == quote);
        while let Some(letter) = letters.next().filter(|letter| !ends(*letter)) {
            value.push(if letter == '\\' { letters.next()? } else { letter });
        }
        if before.split_whitespace().next_back() == Some(wanted) {
            return Some(value);
        }
        rest = letters.as_str();
    }
}

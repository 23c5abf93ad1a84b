//! Reads the attributes of fields, methods and constants.

use proc_macro2::{Span, TokenStream};
use quote::{ToTokens, quote, quote_spanned};
use syn::ext::IdentExt;
use syn::parse::{Parse, ParseStream};
use syn::spanned::Spanned;
use syn::{Attribute, Expr, Ident, LitStr, Meta, Result, Token, Type, parenthesized, token};

/// Keys of `module.yaml`, as in `qos = 1, settable, discovery(icon = "mdi:fan")`. They expand to JSON.
#[derive(Default)]
pub(crate) struct YamlKeyArguments(Vec<(String, TokenStream)>);

/// A text and further keys, as in `"door/{id}", qos = 1`.
pub(crate) struct TextAndKeys {
    pub(crate) text: LitStr,
    pub(crate) keys: YamlKeyArguments,
}

impl YamlKeyArguments {
    /// Parses the keys in an attribute's parentheses. An attribute without parentheses has none.
    pub(crate) fn from_attribute(attribute: &Attribute) -> Result<Self> {
        match attribute.meta {
            Meta::Path(_) => Ok(Self::default()),
            _ => attribute.parse_args(),
        }
    }
}

impl Parse for YamlKeyArguments {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        Ok(Self(input.parse_terminated(parse_key, Token![,])?.into_iter().collect()))
    }
}

fn parse_key(input: ParseStream<'_>) -> Result<(String, TokenStream)> {
    let name = if input.peek(LitStr) {
        input.parse::<LitStr>()?.value()
    } else {
        Ident::parse_any(input)?.unraw().to_string()
    };
    let value = if input.peek(token::Paren) {
        let inner;
        parenthesized!(inner in input);
        inner.parse::<YamlKeyArguments>()?.into_token_stream()
    } else if input.parse::<Option<Token![=]>>()?.is_some() {
        input.parse::<Expr>()?.into_token_stream()
    } else {
        quote!(true)
    };
    Ok((name, value))
}

impl ToTokens for YamlKeyArguments {
    fn to_tokens(&self, tokens: &mut TokenStream) {
        let pairs = self.0.iter().map(|(name, value)| quote!(#name: (#value)));
        tokens.extend(quote!(::fogfun::objects::generated::json!({ #(#pairs),* })));
    }
}

impl Parse for TextAndKeys {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        let text = input.parse()?;
        if !input.is_empty() {
            input.parse::<Token![,]>()?;
        }
        Ok(Self { text, keys: input.parse()? })
    }
}

/// Removes the attributes of this name, which the compiler does not know.
pub(crate) fn take(attributes: &mut Vec<Attribute>, name: &str) -> Vec<Attribute> {
    attributes.extract_if(.., |attribute| attribute.path().is_ident(name)).collect()
}

/// Returns the name that `#[stored]` gives, or else the name in the code.
pub(crate) fn stored_name(attributes: &mut Vec<Attribute>, name: &Ident) -> Result<LitStr> {
    match take(attributes, "stored").first() {
        Some(attribute) => attribute.parse_args(),
        None => Ok(LitStr::new(&name.unraw().to_string(), name.span())),
    }
}

/// Returns the keys of each `#[home_assistant]`.
pub(crate) fn entities(attributes: &mut Vec<Attribute>) -> Result<TokenStream> {
    let entities: Vec<YamlKeyArguments> = take(attributes, "home_assistant")
        .iter()
        .map(YamlKeyArguments::from_attribute)
        .collect::<Result<_>>()?;
    Ok(quote!(::std::vec![#(#entities),*]))
}

/// Expands to the file and the line of `item`.
pub(crate) fn place(item: &impl Spanned) -> TokenStream {
    quote_spanned!(item.span()=> ::core::concat!(::core::file!(), ":", ::core::line!()))
}

/// Returns `Cx` for `&mut objects::Cx<Self>`. A macro cannot see through an alias.
pub(crate) fn last_name(written: &Type) -> String {
    match written {
        Type::Reference(reference) => last_name(&reference.elem),
        Type::Group(group) => last_name(&group.elem),
        Type::Path(path) => path.path.segments.last().map(|it| it.ident.to_string()).unwrap_or_default(),
        _ => String::new(),
    }
}

/// Returns a hygienic identifier for a local variable of the generated code, which resolves the same under
/// any surrounding span.
pub(crate) fn local(name: &str) -> Ident {
    Ident::new(name, Span::mixed_site())
}

//! Finds the code that reduces an object's windows. An edit that changes that code and gives the windows a
//! new name is not a rename, because the stored results have another meaning.

use proc_macro2::{Delimiter, Ident, TokenStream, TokenTree};
use quote::ToTokens;
use syn::parse::Parser;
use syn::punctuated::Punctuated;
use syn::{Expr, Pat, Token};

/// Describes each function that `code` passes to `reduce` or `reduce_at` of the constant `windows`. The text
/// depends neither on the order of the calls, nor on the name of a closure's parameter. It is empty if `code`
/// has no such call.
pub(crate) fn describe_reducers(code: TokenStream, windows: &Ident) -> String {
    let mut reducers = Vec::new();
    find_reducers(code, windows, &mut reducers);

    let mut texts: Vec<String> = reducers.iter().map(describe).collect();
    texts.sort();
    texts.dedup();
    texts.join("\n")
}

fn find_reducers(code: TokenStream, windows: &Ident, found: &mut Vec<Expr>) {
    let tokens: Vec<TokenTree> = code.into_iter().collect();
    found.extend(tokens.windows(4).filter_map(|call| reducer_of(call, windows)));
    for token in tokens {
        if let TokenTree::Group(group) = token {
            find_reducers(group.stream(), windows, found);
        }
    }
}

/// Returns the last argument if `call` is `WINDOWS.reduce(…)` or `WINDOWS.reduce_at(…)`.
fn reducer_of(call: &[TokenTree], windows: &Ident) -> Option<Expr> {
    let [
        TokenTree::Ident(constant),
        TokenTree::Punct(_),
        TokenTree::Ident(method),
        TokenTree::Group(arguments),
    ] = call
    else {
        return None;
    };
    let is_reduce = method == "reduce" || method == "reduce_at";
    if constant != windows || !is_reduce || arguments.delimiter() != Delimiter::Parenthesis {
        return None;
    }
    let arguments = Punctuated::<Expr, Token![,]>::parse_terminated.parse2(arguments.stream()).ok()?;
    arguments.into_iter().next_back()
}

fn describe(reducer: &Expr) -> String {
    let Expr::Closure(closure) = reducer else { return words(reducer.to_token_stream(), None) };
    let parameter = closure.inputs.first().and_then(bound_name);
    words(closure.body.to_token_stream(), parameter)
}

fn bound_name(pattern: &Pat) -> Option<&Ident> {
    match pattern {
        Pat::Ident(binding) => Some(&binding.ident),
        Pat::Type(typed) => bound_name(&typed.pat),
        _ => None,
    }
}

/// Joins the tokens of `code`, with `_` for `parameter`. The blanks in a stream's own text depend on the
/// compiler's version. Brackets, commas and semicolons are left out, because `rustfmt` may add some.
fn words(code: TokenStream, parameter: Option<&Ident>) -> String {
    let mut text = String::new();
    let mut follows_dot = false;
    for token in code {
        match &token {
            TokenTree::Group(group) => text += &words(group.stream(), parameter),
            TokenTree::Punct(mark) if matches!(mark.as_char(), ',' | ';') => {}
            TokenTree::Ident(name) if Some(name) == parameter && !follows_dot => text += "_ ",
            other => text += &format!("{other} "),
        }
        follows_dot = matches!(&token, TokenTree::Punct(mark) if mark.as_char() == '.');
    }
    text
}
